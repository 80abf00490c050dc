// Package abridge limits the text that a long name, or a multi lock with many members, puts
// into errors, logs, spans and metrics.
package abridge

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	maxName   = 1024 // bytes
	groupPart = 960  // the bytes of a group's longer name that are kept; the rest is for the suffix
	maxErrors = 4096 // the bytes of text after which further errors are only counted

	headPart, tailPart = 160, 80 // the bytes of any other longer name that are kept
)

// Name returns name unchanged, unless it exceeds maxName. It then returns the first members
// of a multi or quorum lock, or both ends of any other name, and a hash of the whole name, so
// that different locks keep different metric series.
func Name(name string) string {
	if len(name) <= maxName {
		return name
	}
	hash := sha256.Sum256([]byte(name))
	if !strings.HasPrefix(name, "multi(") && !strings.HasPrefix(name, "red(") {
		return fmt.Sprintf("%s...%s #%x", name[:runeStart(name, headPart)], name[runeStart(name, len(name)-tailPart):], hash[:8])
	}
	kept := name[:runeStart(name, groupPart)]
	if i := strings.LastIndex(kept, ", "); i >= 0 {
		kept = kept[:i]
	}
	return fmt.Sprintf("%s, ... #%x)", kept, hash[:8])
}

// runeStart returns the index at which the character that contains text[i] starts.
func runeStart(text string, i int) int {
	for start := i; start > i-utf8.UTFMax; start-- {
		if utf8.RuneStart(text[start]) {
			return start
		}
	}
	return i // text is not UTF-8
}

// Join is like [errors.Join], but a long message ends with the number of errors that it
// omits. The result still wraps all of them.
func Join(errs []error) error {
	if !slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		return nil
	}
	return &joinError{slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })}
}

type joinError struct{ errs []error }

func (e *joinError) Unwrap() []error { return e.errs }

func (e *joinError) Error() string {
	var text strings.Builder
	for i, err := range e.errs {
		if i > 0 {
			text.WriteByte('\n')
		}
		if text.Len() > maxErrors {
			fmt.Fprintf(&text, "... and %d more", len(e.errs)-i)
			break
		}
		text.WriteString(err.Error())
	}
	return text.String()
}
