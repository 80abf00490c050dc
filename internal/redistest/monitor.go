package redistest

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Monitor starts recording the commands of all clients and scripts, in execution order.
// The returned function returns all commands so far: it sends a marker command and reads
// up to it. Each line is the output of MONITOR without the time, database and address.
// A command that a script calls has the prefix "lua ":
//
//	"evalsha" "a9f…" "1" "orders"
//	lua "hget" "orders" "owner"
//
// Call the function from the test's goroutine.
func (s *Server) Monitor(t testing.TB) (lines func() []string) {
	t.Helper()
	monitor, marker := s.dialRaw(t), s.dialRaw(t)
	stream := bufio.NewReader(monitor)
	sendInline(t, monitor, stream, "MONITOR", "+OK")
	replies := bufio.NewReader(marker)

	var seen []string
	calls, id := 0, monitors.Add(1)
	return func() []string {
		t.Helper()
		calls++
		mark := fmt.Sprintf("redistest-monitor-%d-%d", id, calls) // other monitors of the server see it too
		sendInline(t, marker, replies, "ECHO "+mark, "$")
		if _, err := replies.ReadString('\n'); err != nil { // the echo itself
			t.Fatalf("monitor: %v", err)
		}
		_ = monitor.SetReadDeadline(time.Now().Add(HangTimeout))
		for {
			line, err := stream.ReadString('\n')
			if err != nil {
				t.Fatalf("monitor: %v", err)
			}
			command := parseMonitorLine(line)
			if command == fmt.Sprintf("%q %q", "ECHO", mark) {
				return seen
			}
			seen = append(seen, command)
		}
	}
}

var monitors atomic.Int64

// parseMonitorLine strips a prefix such as "+1690000000.123456 [0 127.0.0.1:1234] ".
func parseMonitorLine(line string) string {
	_, line, _ = strings.Cut(strings.TrimSpace(line), " [")
	source, command, _ := strings.Cut(line, "] ")
	if strings.HasSuffix(source, " lua") {
		return "lua " + command
	}
	return command
}

// sendInline sends an inline command and checks that its reply starts with want.
func sendInline(t testing.TB, conn net.Conn, replies *bufio.Reader, command, want string) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(HangTimeout))
	if _, err := conn.Write([]byte(command + "\r\n")); err != nil {
		t.Fatalf("%s: %v", command, err)
	}
	if got, err := replies.ReadString('\n'); err != nil || !strings.HasPrefix(got, want) {
		t.Fatalf("%s: got %q, %v, want %q", command, got, err, want)
	}
}

func (s *Server) dialRaw(t testing.TB) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", s.Addr(), HangTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
