package loopback

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func hold(t *testing.T) *Port {
	t.Helper()
	port, err := HoldWithBus()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(port.Close)
	return port
}

// A reserved port refuses dials except while a server listens on it, which it can do
// repeatedly. Neither the port nor its cluster bus port is reserved a second time.
func TestAReservedPortIsUsableOnlyByItsServer(t *testing.T) {
	t.Run("refuses dials whenever no server listens", func(t *testing.T) {
		port := hold(t)
		for range 3 {
			if _, err := net.DialTimeout("tcp", port.Addr(), 20*time.Second); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("dial of a held port: got %v, want %v", err, syscall.ECONNREFUSED)
			}
			listener, err := net.Listen("tcp", port.Addr())
			if err != nil {
				t.Fatalf("listen on a held port: %v", err)
			}
			conn, err := net.DialTimeout("tcp", port.Addr(), 20*time.Second)
			if err != nil {
				t.Fatalf("dial of a listener on a held port: %v", err)
			}
			_ = conn.Close()
			_ = listener.Close()
		}
	})

	t.Run("is never reserved twice", func(t *testing.T) {
		taken := map[int]bool{}
		for range 200 {
			port := hold(t)
			for _, number := range []int{port.Number, port.Number + BusOffset} {
				if taken[number] {
					t.Fatalf("got port %d twice, want distinct ports", number)
				}
				taken[number] = true
			}
		}
	})

	t.Run("its bus port cannot be reserved again", func(t *testing.T) {
		first := hold(t)
		if fd, _, err := bind(first.Number+BusOffset, false); !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatalf("second bind: got fd %d, %v, want %v", fd, err, syscall.EADDRINUSE)
		}
	})
}

// Binding a held port fails with EADDRINUSE, and leaves descriptor 0 (stdin) open.
// Closing the wrong descriptor would cross-wire the connections of unrelated tests.
func TestAFailedBindClosesNoOtherDescriptor(t *testing.T) {
	port, err := Hold()
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	if _, _, err := bind(port.Number, false); !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatalf("binding a held port: got %v, want EADDRINUSE", err)
	}
	if info, err := os.Stdin.Stat(); err != nil || !os.SameFile(info, stdinAtStart) {
		t.Errorf("descriptor 0 was closed (%v), want it untouched", err)
	}
}

var stdinAtStart, _ = os.Stdin.Stat()
