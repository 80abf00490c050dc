// Package abridge limits the text that a multi lock with many members puts into errors,
// logs, spans and metrics.
package abridge

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

const (
	maxName   = 1024 // bytes
	namePart  = 960  // the bytes of a longer name that are kept; the rest is for the suffix
	maxErrors = 4096 // the bytes of text after which further errors are only counted
)

// Name returns name unchanged, unless it is a multi lock's and exceeds maxName. It then
// returns the first members and a hash of the whole name, so that different locks keep
// different metric series.
func Name(name string) string {
	if len(name) <= maxName || !strings.HasPrefix(name, "multi(") {
		return name
	}
	kept := name[:namePart]
	if i := strings.LastIndex(kept, ", "); i >= 0 {
		kept = kept[:i]
	}
	hash := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s, ... #%x)", kept, hash[:8])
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
