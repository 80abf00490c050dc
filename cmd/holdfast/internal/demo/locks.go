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

// The values of --kind for exclusive locks. See shared.go for the others.
const (
	plainKind = "rlock"
	fairKind  = "fair"
	multiKind = "multi"
	redKind   = "red"
)

var kinds = []string{plainKind, fairKind, multiKind, redKind, rwKind, semaphoreKind}

// multiLockNames are the names from which each multi lock takes two or three. Any two
// such subsets have a name in common, so the workers still exclude each other.
var multiLockNames = []string{lockName, "stock", "invoices"}

// lockNamesFor returns all lock names that the demo uses for a lock type.
func lockNamesFor(kind string) []string {
	if kind == multiKind {
		return multiLockNames
	}
	return []string{lockName}
}

// lockTitle returns the description of the lock in the output.
func lockTitle(kind string) string {
	switch kind {
	case fairKind:
		return fmt.Sprintf("fair lock %q", lockName)
	case multiKind:
		return "multi lock " + strings.Join(multiLockNames, "+")
	case redKind:
		return fmt.Sprintf("quorum lock %q", lockName)
	case rwKind:
		return fmt.Sprintf("read/write lock %q", lockName)
	case semaphoreKind:
		return fmt.Sprintf("semaphore %q (%d permits)", lockName, permits)
	}
	return fmt.Sprintf("lock %q", lockName)
}

// workerOf returns the name of the worker that an owner belongs to. A worker's client ID
// is "<name>-<pid>".
func workerOf(owner string) string {
	client, _, _ := strings.Cut(owner, ":")
	return client[:max(0, strings.LastIndexByte(client, '-'))]
}

// holderOf returns an identifier that is the same in all keys of one hold. For a lock
// with one key, that is the owner. Each member of a multi lock or quorum lock has a
// different owner, so there it is the client ID.
func holderOf(kind, owner string) string {
	switch kind {
	case multiKind, redKind:
		owner, _, _ = strings.Cut(owner, ":")
	case semaphoreKind:
		owner, _, _ = strings.Cut(owner, "/") // drop the permit count
	case rwKind:
		owner = strings.TrimSuffix(owner, ":write")
	}
	return owner
}

// lockClients are the clients that one process locks with: a holdfast client and a Redis
// client for each server.
type lockClients struct {
	kind    string
	worker  string
	clients []*holdfast.Client
	rdbs    []redis.UniversalClient
}

// openLockClients creates clients for the servers in cfg. It does not contact Redis.
func openLockClients(cfg workerConfig) (*lockClients, error) {
	l := &lockClients{kind: cfg.Kind, worker: cfg.Worker}
	id := fmt.Sprintf("%s-%d", cmp.Or(cfg.Worker, "demo"), os.Getpid())
	options := []holdfast.Option{
		// The client ID identifies the worker in every owner, on every server.
		holdfast.WithClientID(id),
		holdfast.WithWatchdogTimeout(cfg.Lease),
		holdfast.WithNameMapper(func(name string) string { return cfg.Prefix + name }),
		// Leave no client key behind.
		holdfast.WithClientInfo(""),
		// The parent prints a worker's standard error if the worker exits unexpectedly.
		holdfast.WithLogger(slog.New(slog.NewTextHandler(os.Stderr, nil))),
	}
	for _, url := range cfg.servers() {
		rdb, err := connection.Dial(url, cfg.Cluster)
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

// pickNames returns the lock names for one critical section. For a multi lock, it picks
// two or three at random, in random order.
func (l *lockClients) pickNames() []string {
	names := slices.Clone(lockNamesFor(l.kind))
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), 2+rand.IntN(2))]
}

// newLocker returns the lock that this process uses. Only a multi lock uses names.
func (l *lockClients) newLocker(names []string) locker {
	first := l.clients[0]
	switch l.kind {
	case fairKind:
		return first.FairLock(lockName)
	case multiKind:
		return l.multiLock(names)
	case redKind:
		var members []holdfast.Lock
		for _, c := range l.clients {
			members = append(members, c.RLock(lockName))
		}
		return first.RedLock(members...)
	case rwKind:
		if isReader(l.kind, l.worker) {
			return first.ReadWriteLock(lockName).ReadLock()
		}
		return first.ReadWriteLock(lockName).WriteLock()
	case semaphoreKind:
		return permitLocker{first.Semaphore(lockName, holdfast.WithInitialPermits(permits))}
	}
	return first.RLock(lockName)
}

func (l *lockClients) multiLock(names []string) holdfast.Lock {
	var members []holdfast.Lock
	for _, name := range names {
		members = append(members, l.clients[0].RLock(name))
	}
	return l.clients[0].MultiLock(members...)
}

// close closes all clients. The holdfast clients close concurrently, because a client
// whose server is down takes a while.
func (l *lockClients) close() error {
	errs := make(chan error)
	for _, c := range l.clients {
		go func() { errs <- c.Close() }() // Close returns within a few seconds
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
