package demo

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// The kinds of lock that there are shows of.
const (
	plainKind = "rlock"
	fairKind  = "fair"
	multiKind = "multi"
	redKind   = "red"
)

var kinds = []string{plainKind, fairKind, multiKind, redKind, rwKind, semaphoreKind}

// groupNames are what a multi lock takes two or three of: any two such sets have a name
// in common, so no two workers may be inside at once.
var groupNames = []string{lockName, "stock", "invoices"}

// namesOf are the names that are locked in a show of that kind.
func namesOf(kind string) []string {
	if kind == multiKind {
		return groupNames
	}
	return []string{lockName}
}

// titleOf is what the lock of that kind is called on the screen.
func titleOf(kind string) string {
	switch kind {
	case fairKind:
		return fmt.Sprintf("fair lock %q", lockName)
	case multiKind:
		return "multi lock of " + strings.Join(groupNames, ", ")
	case redKind:
		return fmt.Sprintf("quorum lock %q", lockName)
	case rwKind:
		return fmt.Sprintf("read/write lock %q", lockName)
	case semaphoreKind:
		return fmt.Sprintf("semaphore %q of %d permits", lockName, permits)
	}
	return fmt.Sprintf("lock %q", lockName)
}

// workerOf is the worker that an owner belongs to, by the id of its client.
func workerOf(owner string) string {
	client, _, _ := strings.Cut(owner, ":")
	return client[:max(0, strings.LastIndexByte(client, '-'))]
}

// holderOf is what all members of one hold have in common: the owner of a lock with one
// name, and the client of one with several members, each of which has an owner of its own.
func holderOf(kind, owner string) string {
	switch kind {
	case multiKind, redKind:
		owner, _, _ = strings.Cut(owner, ":")
	case semaphoreKind:
		owner, _, _ = strings.Cut(owner, "/") // the number of its permits
	case rwKind:
		owner = strings.TrimSuffix(owner, ":write")
	}
	return owner
}

// A locks is what one process locks with: a client for each server, and their Redis
// clients.
type locks struct {
	kind    string
	worker  string
	clients []*holdfast.Client
	rdbs    []redis.UniversalClient
}

// openLocks dials what the brief says; nothing is sent yet.
func openLocks(b brief) (*locks, error) {
	l := &locks{kind: b.Kind, worker: b.Worker}
	id := fmt.Sprintf("%s-%d", cmp.Or(b.Worker, "demo"), os.Getpid())
	options := []holdfast.Option{
		holdfast.WithClientID(id), // so that each owner in Redis tells who it is; of a quorum lock, on each server
		holdfast.WithWatchdogTimeout(b.Lease),
		holdfast.WithNameMapper(func(name string) string { return b.Prefix + name }),
		holdfast.WithClientInfo(""),                                        // a show leaves no key behind
		holdfast.WithLogger(slog.New(slog.NewTextHandler(os.Stderr, nil))), // the parent shows it if this worker fails
	}
	for _, url := range b.servers() {
		rdb, err := connection.Dial(url, b.Cluster)
		if err != nil {
			return nil, errors.Join(err, l.close())
		}
		l.rdbs = append(l.rdbs, rdb)
		client, err := holdfast.New(rdb, options...)
		if err != nil {
			return nil, errors.Join(err, l.close())
		}
		l.clients = append(l.clients, client)
	}
	return l, nil
}

// some are the names of one visit: of a multi lock, two or three in any order.
func (l *locks) some() []string {
	names := slices.Clone(namesOf(l.kind))
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), 2+rand.IntN(2))]
}

// of is what the worker locks with, by these names.
func (l *locks) of(names []string) locker {
	first := l.clients[0]
	switch l.kind {
	case fairKind:
		return first.FairLock(lockName)
	case multiKind:
		return l.group(names)
	case redKind:
		var members []holdfast.Lock
		for _, c := range l.clients {
			members = append(members, c.RLock(lockName))
		}
		return first.RedLock(members...)
	case rwKind:
		if reads(l.kind, l.worker) {
			return first.ReadWriteLock(lockName).ReadLock()
		}
		return first.ReadWriteLock(lockName).WriteLock()
	case semaphoreKind:
		return onePermit{first.Semaphore(lockName, holdfast.WithInitialPermits(permits))}
	}
	return first.RLock(lockName)
}

func (l *locks) group(names []string) holdfast.Lock {
	var members []holdfast.Lock
	for _, name := range names {
		members = append(members, l.clients[0].RLock(name))
	}
	return l.clients[0].MultiLock(members...)
}

// close closes all, at once: a server that is gone makes its client take a while.
func (l *locks) close() error {
	errs := make(chan error)
	for _, c := range l.clients {
		go func() { errs <- c.Close() }() // ends within the few seconds that Close takes
	}
	var err error
	for range l.clients {
		err = errors.Join(err, <-errs)
	}
	for _, rdb := range l.rdbs {
		err = errors.Join(err, rdb.Close())
	}
	return err
}
