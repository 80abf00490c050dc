package demo

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/inspect"
)

// A look is what Redis says of the lock, read from its keys and not through the library.
type look struct {
	sent   time.Time
	leases map[string][]time.Duration // by holder, as holderOf has it: what is left, for each key that it has
	need   int                        // so many keys keep the others out
	queue  []string                   // of a fair lock: the owners that wait, the next one first
	err    error
}

// left tells how long a holder still keeps the others out, and how many keys it has. A
// minority of a quorum lock keeps out nobody.
func (l look) left(holder string) (ttl time.Duration, keys int) {
	ttls := slices.Sorted(slices.Values(l.leases[holder]))
	switch {
	case len(ttls) < l.need || len(ttls) == 0:
		return 0, len(ttls)
	case l.need == 1:
		return ttls[0], len(ttls) // of a multi lock: the first name that is free lets others in
	}
	return ttls[len(ttls)-l.need], len(ttls)
}

// lookEvery is the pause between two looks; lookLimit bounds one.
const (
	lookEvery = 50 * time.Millisecond
	lookLimit = 2 * time.Second
)

// A lookout knows where the lock is.
type lookout struct {
	kind    string
	names   []string
	readers []*inspect.Reader // of each server that the lock is on
}

func newLookout(kind, prefix string, rdbs []redis.UniversalClient) *lookout {
	o := &lookout{kind: kind, names: namesOf(kind)}
	for _, rdb := range rdbs {
		o.readers = append(o.readers, inspect.New(rdb, prefix))
	}
	return o
}

// look asks all servers at once. Those of a quorum lock that do not answer are left out
// as long as a majority does.
func (o *lookout) look(ctx context.Context) look {
	ctx, cancel := context.WithTimeout(ctx, lookLimit)
	defer cancel()
	l := look{sent: time.Now(), leases: map[string][]time.Duration{}, need: len(o.readers)/2 + 1}
	answers, failures := make([][]inspect.Lock, len(o.readers)), make([]error, len(o.readers))
	var asked sync.WaitGroup
	for i, r := range o.readers {
		asked.Go(func() { // ends within lookLimit
			answers[i], failures[i] = r.Locks(ctx, o.names...)
			if failures[i] == nil && o.kind == semaphoreKind {
				failures[i] = r.Count(ctx, answers[i])
			}
		})
	}
	asked.Wait()
	answered := 0
	for i, locks := range answers {
		if failures[i] == nil {
			answered++
		}
		for _, lock := range locks {
			o.add(&l, lock)
		}
	}
	if answered < l.need {
		l.err = errors.Join(failures...)
	}
	return l
}

func (o *lookout) add(l *look, lock inspect.Lock) {
	for _, h := range lock.Holders {
		holder := holderOf(o.kind, h.Owner)
		left := lock.TTL
		if lock.Kind.Counter() {
			left = h.Left
		}
		l.leases[holder] = append(l.leases[holder], left)
	}
	for _, place := range lock.Queue {
		l.queue = append(l.queue, place.Owner)
	}
}

// watch looks again and again until ctx ends.
func (o *lookout) watch(ctx context.Context, looks chan<- look) {
	pause := time.NewTicker(lookEvery)
	defer pause.Stop()
	for {
		select {
		case looks <- o.look(ctx):
		case <-ctx.Done():
			return
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
	}
}
