package inspect

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-go/holdfast/internal/abridge"
)

// Text makes a name or an owner safe to print in a terminal and to copy from there. If s
// has unprintable characters, or a space at either end, it is escaped as in a Go string,
// which Unescape reverses. Otherwise it is returned unchanged, backslashes included.
func Text(s string) string {
	unprintable := func(r rune) bool { return !strconv.IsPrint(r) }
	if utf8.ValidString(s) && !strings.ContainsFunc(s, unprintable) && s == strings.Trim(s, " ") {
		return s
	}
	quoted := strconv.Quote(s)
	text := strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
	if rest, ok := strings.CutPrefix(text, " "); ok {
		text = `\x20` + rest
	}
	if rest, ok := strings.CutSuffix(text, " "); ok {
		text = rest + `\x20`
	}
	return text
}

// Brief is Text for a description that a client has published, such as its host. It
// truncates a long one, which could otherwise fill the screen.
func Brief(s string) string { return Truncate(Text(s), 80) }

// Truncate limits text to n characters, of which the last marks a cut.
func Truncate(text string, n int) string {
	if utf8.RuneCountInString(text) <= n {
		return text
	}
	return fmt.Sprintf("%.*s…", n-1, text)
}

// Name is Text for a name that a person reads. It abridges a very long one as the library's
// errors and logs do.
func Name(s string) string { return Text(abridge.Name(s)) }

// Quoted returns Name(s) in double quotes.
func Quoted(s string) string { return `"` + Name(s) + `"` }

// Unescape decodes the escapes of a Go string, and reports whether all were valid.
func Unescape(text string) (string, bool) {
	var decoded []byte
	for {
		i := strings.IndexByte(text, '\\')
		if i < 0 {
			return string(decoded) + text, true
		}
		r, multibyte, rest, err := strconv.UnquoteChar(text[i:], '"')
		if err != nil {
			return "", false
		}
		decoded, text = append(decoded, text[:i]...), rest
		if multibyte {
			decoded = utf8.AppendRune(decoded, r)
		} else {
			decoded = append(decoded, byte(r))
		}
	}
}
