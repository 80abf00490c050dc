package connection

import "testing"

// A REDIS_URL that is set but empty is an error, unless --redis overrides it.
func TestAnEmptyRedisURLIsNotTheDefault(t *testing.T) {
	t.Setenv("REDIS_URL", "")
	if got, err := (Flags{}).URLOrDefault(); err == nil {
		t.Errorf("got %q, want an error", got)
	}
	if got, err := (Flags{URL: "a"}).URLOrDefault(); got != "a" {
		t.Errorf("with --redis: got %q, %v, want a", got, err)
	}
}
