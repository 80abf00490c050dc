package proxies

import (
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantLocked fails the test unless IsLocked returns want for each name. It queries one
// name at a time, so each query reaches the lock's own server.
func wantLocked(z *fixture.Env, c *holdfast.Client, names []string, want bool) {
	z.Helper()
	for _, name := range names {
		if got, err := c.RLock(name).IsLocked(z.Ctx()); got != want || err != nil {
			z.Fatalf("IsLocked(%q): got %v, %v, want %v", name, got, err, want)
		}
	}
}

// wantCorrectRouting fails the test unless c's batched acquires, renewals and releases,
// and those of a multi lock, reach each lock's own server, as seen by observer.
func wantCorrectRouting(z *fixture.Env, c, observer *holdfast.Client, names []string) {
	z.Helper()
	wantLocked(z, c, names, false)
	for range 2 { // the first round may precede the result of the probe
		holds := z.LockAll(c, names)
		wantLocked(z, observer, names, true)
		time.Sleep(45 * time.Second) // longer than the lease
		wantLocked(z, observer, names, true)
		z.UnlockAll(holds)
		wantLocked(z, observer, names, false)

		multi := fixture.MultiOf([]*holdfast.Client{c}, names)
		h := z.MustLock(multi)
		wantLocked(z, observer, names, true)
		z.MustUnlock(h)
		wantLocked(z, observer, names, false)
		z.MustLock(multi)
		_, err := multi.ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)
		wantLocked(z, observer, names, false)
	}
}
