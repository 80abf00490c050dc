package interop

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A Java reader shortens the shared TTL to its watchdog timeout and is killed. A Go
// reader with a much longer lease must still exclude writers.
func TestLongReadLeaseOutlivesKilledJavaReader(t *testing.T) {
	skipInCore(t)
	timeout := victimSettings.watchdog
	f := newFixture(t, deployments[0], kind{name: "ReadWriteLock", id: "read", members: 1}, "long read lease")
	victim := startVictim(t, "Java")
	javaClient, err := openRemote(victim, "Java", f.deployment, victimSettings)
	if err != nil {
		t.Fatal(err)
	}
	f.newHandle(javaClient).acquire(0)

	client := f.deployment.client(t, "Go", victimSettings).(*goClient).client
	lock := client.ReadWriteLock(f.name, holdfast.WithRenewedLease(5*time.Minute))
	// Offset the two sides' renewals, so that the shortened TTL can be observed.
	time.Sleep(timeout / 6)
	hold, err := lock.ReadLock().Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	redistest.Eventually(t, 10*time.Second, "Java shortens the TTL", func() bool {
		return f.deployment.admin.PTTL(t.Context(), f.name).Val() <= timeout
	})
	victim.kill()

	_, err = lock.WriteLock().TryLock(t.Context(), timeout+timeout/6, 0)
	if !errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("writer: got %v, want ErrNotAcquired", err)
	}
	if err := hold.Unlock(t.Context()); err != nil {
		t.Errorf("reader's Unlock: got %v, want nil", err)
	}
}
