package resp

import (
	"bufio"
	"reflect"
	"strings"
	"testing"
)

// ReadReply returns each kind of RESP2 and RESP3 frame unchanged, without the frame that
// follows it. A malformed or truncated frame is an error.
func TestReadReplyReadsExactlyOneFrame(t *testing.T) {
	for _, frame := range []string{
		"+OK\r\n", "-ERR no\r\n", ":1\r\n", "_\r\n", ",1.5\r\n", "#t\r\n", "(123456789012345678901\r\n", "\n",
		"$0\r\n\r\n", "$-1\r\n", "$4\r\n\r\n*1\r\n", "=7\r\ntxt:a\r\n\r\n", "!5\r\nERR x\r\n",
		"*0\r\n", "*-1\r\n", "*2\r\n*1\r\n:1\r\n$1\r\na\r\n", "~1\r\n+a\r\n", "%1\r\n+a\r\n*1\r\n:1\r\n",
		">2\r\n$10\r\ninvalidate\r\n_\r\n", "|1\r\n+ttl\r\n:5\r\n$1\r\na\r\n",
	} {
		r := bufio.NewReader(strings.NewReader(frame + "+next\r\n"))
		if got, err := ReadReply(r); err != nil || string(got) != frame {
			t.Errorf("reply: got %q, %v, want %q", got, err, frame)
		}
	}
	for _, frame := range []string{"hello\r\n", "$x\r\n", "*-2\r\n", "$5\r\nab\r\n", "*2\r\n:1\r\n", ""} {
		if got, err := ReadReply(bufio.NewReader(strings.NewReader(frame))); err == nil {
			t.Errorf("reply %q: got %q, want an error", frame, got)
		}
	}
}

// ReadCommand returns the arguments and the raw bytes of exactly one command, even if an
// argument is empty or contains a line break.
func TestReadCommandParsesArraysAndInlineCommands(t *testing.T) {
	for raw, want := range map[string][]string{
		"*2\r\n$4\r\nECHO\r\n$4\r\na\r\nb\r\n": {"ECHO", "a\r\nb"},
		"*2\r\n$4\r\nECHO\r\n$0\r\n\r\n":       {"ECHO", ""},
		"PING hello\r\n":                       {"PING", "hello"},
		"*0\r\n":                               nil,
	} {
		r := bufio.NewReader(strings.NewReader(raw + "PING\r\n"))
		if got, forward, err := ReadCommand(r); err != nil || !reflect.DeepEqual(got, want) || string(forward) != raw {
			t.Errorf("command: got %q, raw %q, %v, want %q, raw %q", got, forward, err, want, raw)
		}
	}
}

// A RESP3 push frame is always a push. A RESP2 array is one only on a subscribed
// connection and if it begins with a pub/sub kind, so a pong is a reply.
func TestPushKindDistinguishesMessagesFromReplies(t *testing.T) {
	for _, test := range []struct {
		frame      string
		subscribed bool
		kind       string
		push       bool
	}{
		{">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n", true, "subscribe", true},
		{">2\r\n$10\r\ninvalidate\r\n_\r\n", false, "", true},
		{"*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nb\r\n", true, "message", true},
		{"*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nb\r\n", false, "", false}, // such as a reply to LRANGE
		{"*2\r\n$4\r\npong\r\n$0\r\n\r\n", true, "", false},
		{"*0\r\n", true, "", false},
		{"$7\r\nmessage\r\n", true, "", false},
	} {
		if kind, push := PushKind([]byte(test.frame), test.subscribed); kind != test.kind || push != test.push {
			t.Errorf("kind of %q: got %q, %v, want %q, %v", test.frame, kind, push, test.kind, test.push)
		}
	}
}
