package main

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// flagSynonyms lists what redis-cli, flock(1), the library and similar tools call our
// flags. The first entry whose flag the command has applies.
var flagSynonyms = []struct{ flag, synonyms string }{
	{"wait", "w t maxwait waittime"},
	{"timeout", "w t wait deadline"},
	{"no-wait", "nb nonblock nonblocking noblock try trylock"},
	{"lease", "l ttl expire expires expiry expiration leasetime"},
	{"at-least", "minhold"},
	{"busy-status", "conflictexitcode exitcode"},
	{"grace", "killafter"},
	{"redis", "u p r s url uri addr address host hostname port server socket db database tls redisurl"},
	{"cluster", "c"},
	{"kind", "k type fair fenced semaphore"},
	{"permits", "size limit count concurrency"},
	{"output", "format"},
	{"prefix", "namespace keyprefix"},
}

var loginFlags = []string{"a", "auth", "pass", "password", "user", "username"}

// unknownFlag describes a flag that cmd does not have, and suggests one that it has. It
// omits the flag's value, which may be a password.
func unknownFlag(cmd *cobra.Command, e *pflag.NotExistError, args []string) error {
	name, dashes := e.GetSpecifiedName(), "--"
	if rest := e.GetSpecifiedShortnames(); rest != "" {
		name, dashes = string([]rune(rest)[0]), "-"
		// pflag reads -no-wait as -n and an unknown -o, and reports only "o-wait".
		for _, arg := range args {
			word, _, _ := strings.Cut(strings.TrimPrefix(arg, "-"), "=")
			if strings.HasPrefix(arg, "-") && strings.HasSuffix(arg, rest) && len(word) > 2 && suggestFlag(cmd, word) != "" {
				name = word
				break
			}
		}
	}
	err := fmt.Errorf("unknown flag: %s", inspect.Text(dashes+name))
	if slices.Contains(loginFlags, name) && cmd.Flags().Lookup("redis") != nil {
		return fmt.Errorf("%w; set REDISCLI_AUTH to the password, or use --redis redis://user:password@host", err)
	}
	if flag := suggestFlag(cmd, name); flag != "" {
		return fmt.Errorf("%w; did you mean %s?", err, flag)
	}
	return err
}

// suggestFlag returns the flag of cmd, with its dashes, that name probably means, or "".
func suggestFlag(cmd *cobra.Command, name string) (flag string) {
	flags := cmd.Flags()
	if len(name) == 1 && flags.ShorthandLookup(name) != nil {
		return "-" + name
	}
	name = withoutSeparators(name)
	matching := func(matches func(known string) bool) string {
		flags.VisitAll(func(f *pflag.Flag) {
			if flag == "" && !f.Hidden && matches(withoutSeparators(f.Name)) {
				flag = "--" + f.Name
			}
		})
		return flag
	}
	if matching(func(known string) bool { return known == name }) != "" {
		return flag
	}
	for _, entry := range flagSynonyms {
		if flags.Lookup(entry.flag) != nil && slices.Contains(strings.Fields(entry.synonyms), name) {
			return "--" + entry.flag
		}
	}
	return matching(func(known string) bool {
		return len(name) > 2 && (strings.HasPrefix(known, name) || differByOneTypo(known, name))
	})
}

// withoutSeparators maps "no-wait", "No_Wait" and "nowait" to the same text.
func withoutSeparators(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '−' || unicode.Is(unicode.Pd, r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// differByOneTypo reports whether a becomes b if one byte is added, removed or replaced,
// or two adjacent bytes are swapped.
func differByOneTypo(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if a == "" || b == "" {
		return len(a)+len(b) == 1
	}
	swapped := len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && a[2:] == b[2:]
	return a[1:] == b || a == b[1:] || a[1:] == b[1:] || swapped
}
