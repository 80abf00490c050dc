package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
)

// The TLS hint is added only to errors that a TLS mismatch can cause.
func TestATLSMismatchGetsAHint(t *testing.T) {
	for _, c := range []struct {
		url  string
		err  error
		want string
	}{
		{"redis://a", io.EOF, "use rediss://"},
		{"redis://a", syscall.ECONNRESET, "use rediss://"},
		{"redis://a", context.DeadlineExceeded, ""},
		{"rediss://a", context.DeadlineExceeded, "use redis://"},
		{"rediss://a", tls.RecordHeaderError{Msg: "not a handshake"}, "use redis://"},
		{"rediss://a", syscall.ECONNREFUSED, ""},
		{"rediss://a", &tls.CertificateVerificationError{Err: errors.New("unknown authority")}, ""},
	} {
		got := addTLSHint(c.url, c.err)
		if !errors.Is(got, c.err) || c.want == "" && got != c.err || !strings.Contains(got.Error(), c.want) {
			t.Errorf("%s, %v: got %q, want %q in it", c.url, c.err, got, c.want)
		}
	}
}
