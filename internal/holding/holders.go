package holding

import "sync"

// A holderIndex finds a client's owners by key, from their first hold until they end. It
// serves only diagnostics. Its mutex is locked last, after that of an owner.
type holderIndex struct {
	mu     sync.Mutex
	newest map[string]*Owner
}

// holderLinks chain the owners of one key, which may be thousands of readers. They are
// guarded by holderIndex.mu.
type holderLinks struct{ newer, older *Owner }

func (x *holderIndex) add(o *Owner) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if o.links.older = x.newest[o.Key]; o.links.older != nil {
		o.links.older.links.newer = o
	}
	x.newest[o.Key] = o
}

// remove removes o, which must have been added.
func (x *holderIndex) remove(o *Owner) {
	x.mu.Lock()
	defer x.mu.Unlock()
	newer, older := o.links.newer, o.links.older
	o.links = holderLinks{}
	if older != nil {
		older.links.newer = newer
	}
	switch {
	case newer != nil:
		newer.links.older = older
	case older != nil:
		x.newest[o.Key] = older
	default:
		delete(x.newest, o.Key)
	}
}

// all returns the owners of key.
func (x *holderIndex) all(key string) (owners []*Owner) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for o := x.newest[key]; o != nil; o = o.links.older {
		owners = append(owners, o)
	}
	return owners
}

// next returns the owner of key that is older than o, or the newest if o is nil. It returns
// nil at the end, and if o has been removed.
func (x *holderIndex) next(key string, o *Owner) *Owner {
	x.mu.Lock()
	defer x.mu.Unlock()
	if o == nil {
		return x.newest[key]
	}
	return o.links.older
}

// OwnHold describes for an error how this client itself holds the busy lock. It returns ""
// if it does not, and for a semaphore, whose holds are not reentrant and rarely all local.
func (r *Resource) OwnHold() string {
	if r.Sharing == Counted {
		return ""
	}
	for o := r.holders.next(r.Key, nil); o != nil; o = r.holders.next(r.Key, o) {
		hold, ok := o.Activity()
		if !ok || hold.Provisional {
			continue
		}
		what, advice := "the lock", "to reenter it, pass the hold's context"
		switch {
		case o.Sharing == Shared && r.Sharing != Shared:
			what, advice = "the read lock", "unlock it first, because even the hold's context cannot upgrade it"
		case o.Sharing == r.Sharing && (o.NoReentry || r.NoReentry):
			advice = "WithoutReentry forbids reentering it, even with the hold's context"
		}
		if site := hold.Site.String(); site != "" {
			what += ", acquired at " + site
		}
		return "this client holds " + what + "; " + advice
	}
	return ""
}
