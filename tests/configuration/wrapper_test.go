package configuration

import (
	"errors"
	"reflect"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// newIdleClient returns a client for tests that send no command.
func newIdleClient(t *testing.T) *holdfast.Client {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: fixture.ClosedAddr})
	t.Cleanup(func() { _ = rdb.Close() })
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// Checks for a typed nil panic on any other kind, and assertions of identity reject it.
func TestEveryLockIsAPointer(t *testing.T) {
	t.Parallel()
	c := newIdleClient(t)
	rw := c.ReadWriteLock("a")
	for name, l := range map[string]holdfast.Lock{
		"plain": c.RLock("a"), "fair": c.FairLock("a"), "fenced": c.FencedLock("a"),
		"read": rw.ReadLock(), "write": rw.WriteLock(),
		"multi": c.MultiLock(c.RLock("a")), "quorum": c.RedLock(c.RLock("a")),
	} {
		if got := reflect.ValueOf(l).Kind(); got != reflect.Pointer {
			t.Errorf("%s: got a %v, want a pointer", name, got)
		}
	}
	if first := rw.ReadLock(); rw.ReadLock() != first {
		t.Error("ReadLock: got two different locks, want the same one")
	}
}

// The error of a closed client names the lock that the call tried to acquire.
func TestACopiedFencedLockIsIndependentOfTheOriginal(t *testing.T) {
	t.Parallel()
	c := newIdleClient(t)
	original := c.FencedLock("a")
	copied := *original
	*original = *c.FencedLock("b")
	_ = c.Close()
	_, err := copied.Lock(t.Context())
	if failure := new(holdfast.LockError); !errors.As(err, &failure) || failure.Name != "a" {
		t.Errorf(`got %v, want an error about "a"`, err)
	}
}

func TestATypeThatEmbedsAFencedLockCanBeAMember(t *testing.T) {
	t.Parallel()
	c := newIdleClient(t)
	type account struct{ *holdfast.FencedLock }
	both := c.MultiLock(account{c.FencedLock("a")}, c.RLock("b"))
	if got, want := both.Name(), "multi(a, b)"; got != want {
		t.Errorf("got %q, want %q, which names only valid members", got, want)
	}
}
