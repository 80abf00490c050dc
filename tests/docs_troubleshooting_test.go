package tests

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// The page quotes the errors for invalid durations and names exactly.
func TestTroubleshootingQuotesValidationErrors(t *testing.T) {
	text, err := os.ReadFile("docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer rdb.Close()
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	unnamed, err := holdfast.New(rdb, holdfast.WithNameMapper(func(string) string { return "" }))
	if err != nil {
		t.Fatal(err)
	}
	defer unnamed.Close()
	lock := func(client *holdfast.Client, name string, lease time.Duration) error {
		_, err := client.RLock(name).Lock(t.Context(), holdfast.WithLease(lease))
		return err
	}
	_, watchdog := holdfast.New(rdb, holdfast.WithWatchdogTimeout(50*time.Millisecond))
	for _, err := range []error{
		lock(client, "orders", 500*time.Microsecond), lock(client, "orders", -1), lock(client, "orders", 20*365*24*time.Hour), watchdog,
		lock(client, "", time.Second), lock(client, strings.Repeat("x", 513), time.Second), lock(unnamed, "orders", time.Second),
		lock(client, "a{b", time.Second),
	} {
		if !errors.Is(err, holdfast.ErrInvalidDuration) && !errors.Is(err, holdfast.ErrInvalidName) {
			t.Errorf("got %v, want a refusal", err)
			continue
		}
		_, reason, _ := strings.Cut(err.Error(), ": holdfast: invalid ")
		_, reason, _ = strings.Cut(reason, ": ")
		if !strings.Contains(string(text), err.Error()+"`") && (reason == "" || !strings.Contains(string(text), "`… "+reason+"`")) {
			t.Errorf("docs/troubleshooting.md: got neither %q nor its end, want one", err)
		}
	}
}

// The page quotes the errors for misuse of the API exactly.
func TestTroubleshootingQuotesUsageErrors(t *testing.T) {
	text, err := os.ReadFile("docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	defer rdb.Close()
	ring := redis.NewRing(&redis.RingOptions{})
	defer ring.Close()
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	closed, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	newClient := func(rdb redis.UniversalClient, opts ...holdfast.Option) error {
		_, err := holdfast.New(rdb, opts...)
		return err
	}
	lock := func(l holdfast.Lock, opts ...holdfast.AcquireOption) error {
		_, err := l.Lock(t.Context(), opts...)
		return err
	}
	_, inspectErr := closed.RLock("orders").IsLocked(t.Context())
	var none *holdfast.Client
	for _, err := range []error{
		newClient(nil), newClient(rdb, nil), newClient(ring), lock(none.RLock("orders")), lock(closed.RLock("orders")), inspectErr,
		lock(client.RLock("orders", nil)), lock(client.RLock("orders"), nil),
	} {
		if err == nil {
			t.Error("got no error, want one")
			continue
		}
		message, _, _ := strings.Cut(err.Error(), "it moves keys") // the page leaves the reason out
		_, end, _ := strings.Cut(message, ": holdfast: ")
		if message = strings.TrimSpace(message); !strings.Contains(string(text), "`"+message) && (end == "" || !strings.Contains(string(text), "`… "+end+"`")) {
			t.Errorf("docs/troubleshooting.md: got neither %q nor its end, want one", message)
		}
	}
	if err := none.Close(); err != nil {
		t.Errorf("Close of a nil client: got %v, want nil", err)
	}
}
