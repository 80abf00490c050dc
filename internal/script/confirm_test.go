package script

import (
	"testing"
	"time"
)

// redirectAddress returns the address of a MOVED or ASK reply. It puts an IPv6 host in
// brackets, and leaves an address without a port unchanged.
func TestRedirectAddressesMatchThoseOfGoRedis(t *testing.T) {
	for redirect, want := range map[string]string{
		"MOVED 1 127.0.0.1:7001": "127.0.0.1:7001",
		"ASK 1 ::1:7001":         "[::1]:7001",
		"ASK 1 [::1]:7001":       "[::1]:7001",
		"ASK 1 node:7001":        "node:7001",
		"ASK 1 nonsense":         "nonsense",
	} {
		if got := redirectAddress(redirect); got != want {
			t.Errorf("%s: got %s, want %s", redirect, got, want)
		}
	}
}

// The client may send an acquire just before a delay ends, and learn of the same delay
// again. Only a marker that started after the previous delay begins a new one.
func TestARecoveryDelayKeepsItsStart(t *testing.T) {
	since := time.Now().Add(-time.Hour)
	for age, continues := range map[time.Duration]bool{time.Hour: true, 0: false} {
		var p primaryState
		p.recovery.Store(&RecoveryError{Since: since, Until: time.Now()})
		_, _ = p.beginRecovery(age, time.Millisecond, RecoveryError{})
		if got := p.recovery.Load().Since.Equal(since); got != continues {
			t.Errorf("a marker of age %v continues the delay: got %v, want %v", age, got, continues)
		}
	}
}
