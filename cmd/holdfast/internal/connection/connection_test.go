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

// Only what may come of one side without TLS is said to.
func TestTLSOnOneSideIsSuspected(t *testing.T) {
	for _, c := range []struct {
		url  string
		err  error
		want string
	}{
		{"redis://a", io.EOF, "begins with rediss://"},
		{"redis://a", syscall.ECONNRESET, "begins with rediss://"},
		{"redis://a", context.DeadlineExceeded, ""},
		{"rediss://a", context.DeadlineExceeded, "begins with redis://"},
		{"rediss://a", tls.RecordHeaderError{Msg: "not a handshake"}, "begins with redis://"},
		{"rediss://a", syscall.ECONNREFUSED, ""},
		{"rediss://a", &tls.CertificateVerificationError{Err: errors.New("unknown authority")}, ""},
	} {
		got := suspectTLS(c.url, c.err)
		if !errors.Is(got, c.err) || c.want == "" && got != c.err || !strings.Contains(got.Error(), c.want) {
			t.Errorf("%s, %v: got %q, want %q in it", c.url, c.err, got, c.want)
		}
	}
}
