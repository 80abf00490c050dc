package abridge

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestOnlyALongNameIsShortened(t *testing.T) {
	t.Parallel()
	multi := func(size int) string { return "multi(a, " + strings.Repeat("b", size-10) + ")" }
	for _, name := range []string{"", "multi(a, b)", multi(maxName), strings.Repeat("a", maxName)} {
		if got := Name(name); got != name {
			t.Errorf("got %q, want %q", got, name)
		}
	}
	if got, want := Name(multi(maxName+1)), "multi(a, ... #"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want the prefix %q", got, want)
	}
}

func TestAShortenedNameKeepsBothEndsAndWholeCharacters(t *testing.T) {
	t.Parallel()
	for padding := range utf8.UTFMax {
		middle := strings.Repeat("x", padding) + strings.Repeat("🔒", 1000) + strings.Repeat("x", padding)
		if got := Name("lock:" + middle + ".png"); !utf8.ValidString(got) || len(got) > 300 ||
			!strings.HasPrefix(got, "lock:") || !strings.Contains(got, ".png #") {
			t.Errorf("got %q, want valid UTF-8 of at most 300 bytes with both ends", got)
		}
		if got := Name("red(" + middle + ")"); !utf8.ValidString(got) || Name(got) != got {
			t.Errorf("got %q, want valid UTF-8 that is not shortened again", got)
		}
	}
}

func TestAShortJoinIsLikeErrorsJoin(t *testing.T) {
	t.Parallel()
	if err := Join([]error{nil, nil}); err != nil {
		t.Errorf("got %v, want nil", err)
	}
	errs := []error{nil, io.EOF, nil, fs.ErrClosed}
	if got, want := Join(errs).Error(), errors.Join(errs...).Error(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestALongJoinWrapsTheErrorsThatItOmits(t *testing.T) {
	t.Parallel()
	err := Join(append(slices.Repeat([]error{io.EOF}, 2000), &fs.PathError{Err: fs.ErrClosed}))
	if got, want := err.Error(), strings.Repeat("EOF\n", 1025)+"... and 976 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if !errors.Is(err, fs.ErrClosed) || !errors.As(err, new(*fs.PathError)) {
		t.Error("got no match for the last error, want one from errors.Is and errors.As")
	}
}
