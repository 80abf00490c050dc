package connection

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// schemePattern matches a scheme, even a mistyped one, but not a user and the start of a
// password that contains "://".
var schemePattern = regexp.MustCompile(`^[^:@?]*:+//`)

// Redact removes everything from a URL that could be a secret: the part before the last
// "@", the parameters, and whatever is not a valid address or database. It accepts invalid
// URLs.
func Redact(raw string) string {
	scheme := schemePattern.FindString(raw)
	before, hosts, after := splitHosts(raw[len(scheme):])
	if _, query, _ := strings.Cut(before, "?"); strings.Contains(query, "=") || passwordSetting.MatchString(before) {
		return scheme + "***" // the last "@" is part of a parameter
	}
	shown := scheme
	if before != "" {
		shown += "***@"
	}
	if slices.ContainsFunc(listHosts(hosts), func(host string) bool { return !isAddress(host) }) {
		return shown + hosts[:strings.IndexAny(hosts, ":=&; \t\r\n")+1] + "***"
	}
	if end := strings.IndexAny(after, "?#"); end >= 0 {
		after = after[:end]
	}
	if isSocket := hosts == "" || strings.EqualFold(scheme, "unix://"); isSocket {
		after = passwordSetting.Split(after, 2)[0]
	} else if strings.Trim(trimCommas(after), "/-0123456789") != "" {
		after = "/***"
	}
	return shown + hosts + after
}

// passwordSetting matches the start of a password in a query, or in a connection string of
// another client, such as .NET's "host,password=secret".
var passwordSetting = regexp.MustCompile(`(?i)[?&,;/\s]\w*(?:password|pwd)=`)

// hasStrayPassword reports whether a URL without its scheme has a password setting that is
// not a parameter. It would become part of a host, a path or a master's name, which errors
// quote.
func hasStrayPassword(rest string) bool {
	address, query, _ := strings.Cut(rest, "?")
	return passwordSetting.MatchString(address) || slices.ContainsFunc(strings.Split(query, "&"), func(parameter string) bool {
		return !strings.HasPrefix(parameter, "password=") && passwordSetting.MatchString(parameter)
	})
}

// unclearPassword matches a query in which a password may extend beyond one parameter's
// value, because it contains "&" or lacks its "=".
var unclearPassword = regexp.MustCompile(`(?is)\?.*(?:pass?w|pwd)[a-z]*(?:[^a-z=]|=.*&)`)

// parameterError reports that go-redis has refused a URL. Its error quotes parameters.
func parameterError(raw string, err error) error {
	if unclearPassword.MatchString(raw) {
		return fmt.Errorf(`invalid Redis URL %q: a parameter is unknown or invalid; write "&" in a password as %%26`, Redact(raw))
	}
	return fmt.Errorf("invalid Redis URL %q: %w", Redact(raw), err)
}

// embeddedURL matches the start of a Redis URL in other text. It requires the scheme,
// because "user:alice@example.com" is a plausible lock name.
var embeddedURL = regexp.MustCompile(`(?i)(?:rediss?|valkeys?|unix):*//`)

// HidePassword redacts the URL in an argument, if it has one that may contain a password.
func HidePassword(arg string) string {
	at := embeddedURL.FindStringIndex(arg)
	if at == nil || !strings.ContainsAny(arg[at[1]:], "@=") {
		return arg
	}
	return arg[:at[0]] + Redact(arg[at[0]:])
}

// A Redactor removes passwords from messages. Each Write must be a whole message. It is
// safe for concurrent use if its destination is.
type Redactor struct {
	out  io.Writer
	urls *strings.Replacer
}

// NewRedactor returns a Redactor for the URLs in a command line. Many messages quote an
// argument, and a mistake can put a URL in the place of any of them.
func NewRedactor(out io.Writer, args []string) *Redactor {
	// The replacer prefers earlier pairs, and one URL may be the start of another.
	args = slices.SortedFunc(slices.Values(args), func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var pairs []string
	for _, arg := range args {
		if HidePassword(arg) != arg {
			url := arg[embeddedURL.FindStringIndex(arg)[0]:]
			pairs = append(pairs, url, Redact(url), escape(url), escape(Redact(url)))
		}
	}
	return &Redactor{out, strings.NewReplacer(pairs...)}
}

// escape returns text as %q prints it, without the quotation marks.
func escape(text string) string {
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}

// echoedLogin matches the reply of a server that does not know AUTH or HELLO.
var echoedLogin = regexp.MustCompile("(?i)(unknown command .(?:auth|hello).), with args beginning with:.*['`],? ?")

func (r *Redactor) Write(message []byte) (int, error) {
	text := echoedLogin.ReplaceAllString(r.urls.Replace(string(message)), "$1")
	if _, err := io.WriteString(r.out, text); err != nil {
		return 0, err
	}
	return len(message), nil
}
