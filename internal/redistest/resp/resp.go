// Package resp splits a RESP2 or RESP3 stream into commands and replies.
package resp

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// ReadCommand reads one request, which is an array of bulk strings or an inline command.
// raw contains the bytes that were read.
func ReadCommand(r *bufio.Reader) (words []string, raw []byte, err error) {
	line, err := r.ReadBytes('\n')
	if err != nil {
		return nil, nil, err
	}
	if line[0] != '*' {
		return strings.Fields(string(line)), line, nil
	}
	n, err := length(line)
	if err != nil {
		return nil, nil, err
	}
	raw = line
	for range n {
		start := len(raw)
		if raw, err = appendFrame(raw, r); err != nil {
			return nil, nil, err
		}
		words = append(words, bulk(raw[start:]))
	}
	return words, raw, nil
}

// ReadReply reads one reply or push message, with the attributes before it.
func ReadReply(r *bufio.Reader) ([]byte, error) { return appendFrame(nil, r) }

// appendFrame reads one RESP value, including nested values.
// https://redis.io/docs/latest/develop/reference/protocol-spec/
func appendFrame(raw []byte, r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadBytes('\n')
	if err != nil {
		return nil, err
	}
	raw = append(raw, line...)
	parts := 0
	switch line[0] {
	case '+', '-', ':', '_', ',', '#', '(', '\n':
		return raw, nil
	case '$', '=', '!':
		return appendBulk(raw, line, r)
	case '*', '~', '>':
		parts, err = length(line)
	case '%':
		parts, err = length(line)
		parts *= 2
	case '|': // attributes: pairs, and then the value that they describe
		parts, err = length(line)
		parts = 2*parts + 1
	default:
		err = fmt.Errorf("resp: not RESP: %q", line)
	}
	for ; err == nil && parts > 0; parts-- {
		raw, err = appendFrame(raw, r)
	}
	return raw, err
}

// appendBulk reads a length-prefixed string. The length -1 is RESP2's null.
func appendBulk(raw, header []byte, r *bufio.Reader) ([]byte, error) {
	n, err := length(header)
	if err != nil || n < 0 {
		return raw, err
	}
	start := len(raw)
	raw = append(raw, make([]byte, n+2)...)
	_, err = io.ReadFull(r, raw[start:])
	return raw, err
}

// length returns the number in a header such as "*3\r\n".
func length(header []byte) (int, error) {
	n, err := strconv.Atoi(strings.TrimSpace(string(header[1:])))
	if err != nil || n < -1 {
		return 0, fmt.Errorf("resp: not a RESP length: %q", header)
	}
	return n, nil
}

// bulk returns the text of a frame such as "$3\r\nfoo\r\n".
func bulk(frame []byte) string {
	_, text, _ := strings.Cut(string(frame), "\r\n")
	return strings.TrimSuffix(text, "\r\n")
}

// PushKind reports whether frame is a push message, and returns its pub/sub kind, such as
// "message" or "subscribe". RESP2 sends these as arrays, which count only if the
// connection has subscribed. The kind is empty for any other frame.
func PushKind(frame []byte, subscribed bool) (kind string, push bool) {
	switch frame[0] {
	case '>':
		push = true
	case '*':
		if !subscribed {
			return "", false
		}
	default:
		return "", false
	}
	header, rest, _ := strings.Cut(string(frame[:min(len(frame), 64)]), "\r\n")
	if header == "*0" || header == "*-1" || !strings.HasPrefix(rest, "$") {
		return "", push
	}
	_, text, _ := strings.Cut(rest, "\r\n")
	text, _, _ = strings.Cut(text, "\r\n")
	switch kind = strings.ToLower(text); kind {
	case "message", "pmessage", "smessage":
		return kind, true
	case "subscribe", "psubscribe", "ssubscribe", "unsubscribe", "punsubscribe", "sunsubscribe":
		return kind, true
	}
	return "", push
}
