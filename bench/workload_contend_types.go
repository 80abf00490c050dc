package main

import (
	"slices"

	"github.com/holdfast-go/holdfast"
)

// A lockType is what the callers of a contention workload acquire.
type lockType struct {
	name, title string

	// The weights of a lock's concurrent holders may add up to its capacity.
	capacity int
	weight   func(caller int) int

	// newMutex returns a caller's lock. It is nil for the plain lock, which every library
	// has.
	newMutex func(c *holdfast.Client, name string, caller int) mutex
}

const (
	contendedPermits = 3
	writerEvery      = 4       // in the mixed workload, every fourth caller is a writer
	anyReaders       = 1 << 20 // more than there are callers
)

var plainLock = lockType{name: "lock", title: "lock", capacity: 1, weight: unitWeight}

var lockTypes = []lockType{
	plainLock,
	{"fair", "fair lock", 1, unitWeight, func(c *holdfast.Client, name string, _ int) mutex {
		return &holdfastMutex{lock: c.FairLock(name)}
	}},
	{"fenced", "fenced lock", 1, unitWeight, func(c *holdfast.Client, name string, _ int) mutex {
		return &holdfastMutex{lock: c.FencedLock(name)}
	}},
	{"write", "write lock", 1, unitWeight, func(c *holdfast.Client, name string, _ int) mutex {
		return &holdfastMutex{lock: c.ReadWriteLock(name).WriteLock()}
	}},
	{"mixed", "read/write lock", anyReaders, mixedWeight, func(c *holdfast.Client, name string, caller int) mutex {
		if isWriter(caller) {
			return &holdfastMutex{lock: c.ReadWriteLock(name).WriteLock()}
		}
		return &holdfastMutex{lock: c.ReadWriteLock(name).ReadLock()}
	}},
	{"semaphore", "semaphore", contendedPermits, unitWeight, func(c *holdfast.Client, name string, _ int) mutex {
		return &permitMutex{semaphore: c.Semaphore(name, holdfast.WithInitialPermits(contendedPermits))}
	}},
	{"permits", "permit semaphore", contendedPermits, unitWeight, func(c *holdfast.Client, name string, _ int) mutex {
		return &permitMutex{semaphore: c.PermitSemaphore(name, holdfast.WithInitialPermits(contendedPermits))}
	}},
}

func lockTypeNamed(name string) lockType {
	return lockTypes[slices.IndexFunc(lockTypes, func(t lockType) bool { return t.name == name })]
}

// mutex returns a caller's lock of this type.
func (t lockType) mutex(l locker, name string, caller int) mutex {
	if t.newMutex == nil {
		return l.Named(name)
	}
	if l, ok := l.(*redislockLocker); ok {
		return &redislockPermit{redislockMutex{locker: l, name: name}, t.capacity}
	}
	return t.newMutex(l.(*holdfastLocker).client, name, caller)
}

func unitWeight(int) int { return 1 }

func isWriter(caller int) bool { return caller%writerEvery == 0 }

func mixedWeight(caller int) int {
	if isWriter(caller) {
		return anyReaders
	}
	return 1
}
