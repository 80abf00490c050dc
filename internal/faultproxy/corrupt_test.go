package faultproxy

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest/resp"
)

// Broken framing would only test go-redis's parser.
func TestACorruptedReplyIsStillOneValidFrame(t *testing.T) {
	t.Parallel()
	const frames = 2000
	original := []byte("*3\r\n:7\r\n%2\r\n+a\r\n:7\r\n+b\r\n*0\r\n$4\r\na\r\nb\r\n")
	p := Proxy{mu: make(mutex, 1)}
	p.Corrupt(0.5)
	changed := 0
	for range frames {
		frame := p.maybeCorrupt(original)
		if got, err := resp.ReadReply(bufio.NewReader(bytes.NewReader(frame))); err != nil || !bytes.Equal(got, frame) {
			t.Fatalf("got %q and %v, want the whole of %q", got, err, frame)
		}
		if !bytes.Equal(frame, original) {
			changed++
		}
	}
	if got := p.Corrupted(); got != changed || got < 0.4*frames || got > 0.6*frames {
		t.Errorf("got %d changed frames and a count of %d, want both to be about %d", changed, got, frames/2)
	}
}
