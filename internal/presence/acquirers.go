package presence

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

// An AcquirerWait is the lock that the goroutine which acquired a hold is now waiting for.
// It only suggests that the hold depends on that wait, because any goroutine may unlock.
// It is therefore kept out of the field "calls", from which clients select victims.
type AcquirerWait struct {
	waitgraph.Need
	Since time.Time `json:"since"`
	Site  string    `json:"site,omitempty"`
}

// acquirerWaits returns the waits for locks, by the owners of those holds that the waiting
// goroutine has acquired. It ignores waits that began at or after cutoff.
func (p *Presence) acquirerWaits(holds, fairWaits []holding.Activity, cutoff time.Time) map[string]AcquirerWait {
	acquired := map[callsite.Goroutine][]holding.Activity{}
	for _, h := range holds {
		if g := h.Site.Goroutine(); g != 0 && !h.Provisional && h.Lock.Sharing != holding.Counted {
			acquired[g] = append(acquired[g], h)
		}
	}
	if len(acquired) == 0 {
		return nil
	}
	byOwner := map[string]AcquirerWait{}
	add := func(queue waitline.Name, since time.Time, site callsite.Site) {
		for _, h := range acquired[site.Goroutine()] {
			mode := waitgraph.Mode(queue.Side)
			if isLock := mode == "" || mode == waitgraph.Read || mode == waitgraph.Write; isLock && since.Before(cutoff) && !since.Before(h.Since) {
				need := waitgraph.Need{Key: waitgraph.Key(queue.Key), Mode: mode}
				byOwner[h.Owner] = AcquirerWait{need, since.UTC().Truncate(time.Millisecond), site.String()}
			}
		}
	}
	p.client.WaitQueues.EachWaiting(add)
	for _, w := range fairWaits {
		add(waitline.Name{Key: w.Key}, w.Since, w.Site)
	}
	return byOwner
}
