package script

import "testing"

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
