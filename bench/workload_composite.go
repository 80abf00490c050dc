package main

import (
	"cmp"
	"fmt"
	"strings"
)

// compositeServers is the number of servers of a contended quorum or multi lock.
const compositeServers = 3

// The kinds of composite lock, as the Java agent names them.
const (
	redKind   = "red"
	multiKind = "multi"
)

// composite is slowLock for a lock of that kind. The empty kind is the control, a plain
// lock.
func composite(kind string, clients int) contention {
	c := slowLock(clients)
	c.name, c.composite = fmt.Sprintf("composite/%s/%d", cmp.Or(kind, "plain"), clients), kind
	title := map[string]string{"": "plain lock on one server", redKind: "quorum lock on three servers", multiKind: "multi lock on three servers"}[kind]
	c.title = strings.Replace(c.title, plainLock.title, title, 1)
	return c
}

func composites() (all []workload) {
	hasQuorum := func(p peer) bool { return p.openQuorum != nil || holdfastOrRedisson(p) }
	fits := map[string]func(peer) bool{"": isSubject, redKind: hasQuorum, multiKind: holdfastOrRedisson}
	for _, clients := range contendingClients[:2] {
		for _, kind := range []string{"", redKind, multiKind} {
			w := composite(kind, clients).workload()
			w.fits = fits[kind]
			all = append(all, w)
		}
	}
	return all
}

// openComposite creates a client whose locks have a member on each server in addr.
func openComposite(p peer, addr, kind string) (locker, error) {
	l, err := p.openQuorum(strings.Split(addr, ","), lease)
	if q, ok := l.(*holdfastQuorum); ok {
		q.multi = kind == multiKind
	}
	return l, err
}
