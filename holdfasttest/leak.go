package holdfasttest

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// watchClose records the open holds when the client is closed, because Close forgets
// them. Close waits for calls in progress before it ends any hold, so the watcher
// registers as a call.
func (c *testClient) watchClose() {
	_ = c.backend.BeginCall(context.Background()) // the client is new, so it is not closed
	context.AfterFunc(c.backend.Running, func() {
		defer c.backend.Calls.Done()
		owners, _ := c.owners()
		c.openAtClose.Store(&owners)
	})
}

// reportLeaks fails the test for each hold that is open now and is not unlocked or lost soon.
func (c *testClient) reportLeaks(t testing.TB) {
	t.Helper()
	anyExpired := c.watchExpiry()
	owners, closed := c.owners()
	open := map[*holding.Owner]holding.Activity{}
	for _, o := range owners {
		if activity, held := o.Activity(); held {
			open[o] = activity
		}
	}
	if !closed {
		owners = slices.DeleteFunc(owners, func(o *holding.Owner) bool { return o.Count() > 0 && !c.isInRedis(o) })
	}
	// A short lease must not hide a leak by expiring meanwhile. An earlier loss does count,
	// because a lost multi or quorum hold cancels its work before it ends its other members.
	ended := func(o *holding.Owner) bool {
		if closed {
			return o.Count() == 0 // EndCause would end a hold whose lease has expired
		}
		cause := o.EndCause()
		return cause == holdfast.ErrUnlocked || cause == holdfast.ErrLost && !anyExpired()
	}
	eventually(time.Millisecond, func() bool {
		owners = slices.DeleteFunc(owners, ended)
		return len(owners) == 0
	})
	var leaks []string
	for _, o := range owners {
		if activity, held := open[o]; held {
			leaks = append(leaks, describeLeak(activity, closed))
		}
	}
	slices.Sort(leaks)
	for _, leak := range slices.Compact(leaks) {
		t.Errorf("holdfasttest: %s", leak)
	}
}

// watchExpiry returns a function that reports whether a hold that is open now has expired.
// It covers all clients of the test, because a member that expires ends the others too.
func (c *testClient) watchExpiry() (anyExpired func() bool) {
	trustedUntil := map[*holding.Owner]time.Time{}
	canCompare := reflect.ValueOf(c.test).Comparable() // a wrapper may be any struct
	for _, value := range clients.Range {
		if other := value.(*testClient); other == c || canCompare && other.test == c.test {
			if owners, closed := other.owners(); !closed {
				for _, o := range owners {
					trustedUntil[o] = o.TrustedUntil()
				}
			}
		}
	}
	return func() bool {
		now := time.Now()
		for o, until := range trustedUntil {
			if !now.Before(until) && o.EndCause() == holdfast.ErrLost {
				return true
			}
		}
		return false
	}
}

// isInRedis reports whether Redis still records o. The client has not noticed yet if o was
// force-unlocked or its permits were released by ID.
func (c *testClient) isInRedis(o *holding.Owner) bool {
	c.server.lock()
	defer c.server.unlock()
	if c.server.closed {
		return true
	}
	status, _ := member{o.Resource, c.server, o}.run(o.Resource.Driver.Renew(o.Resource.Key, o.ID, time.Millisecond))
	return status != holding.StatusNotHeld
}

func describeLeak(hold holding.Activity, closed bool) string {
	text := fmt.Sprintf("leaked a hold of %q", hold.Lock.Name)
	if site := hold.Site.String(); site != "" {
		text += ", acquired at " + site
	}
	if closed {
		return text + ": Client.Close does not unlock it"
	}
	return text + ": unlock it, or call Lose if it is meant to stay locked"
}
