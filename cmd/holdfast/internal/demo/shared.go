package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// The values of --kind for lock types that allow several holders at the same time.
const (
	rwKind        = "rw"
	semaphoreKind = "semaphore"
)

// permits is the size of the semaphore. The text in describeViolation depends on it.
const permits = 2

// writers are the workers that take the write lock of a read/write lock. The others take
// the read lock.
var writers = []string{workerNames[2], workerNames[3]}

// isReader reports whether worker takes a read lock. The parent, which is not in
// workerNames, uses the write lock.
func isReader(kind, worker string) bool {
	return kind == rwKind && slices.Contains(workerNames, worker) && !slices.Contains(writers, worker)
}

// isShared reports whether a lock type allows several holders at the same time.
func isShared(kind string) bool { return kind == rwKind || kind == semaphoreKind }

// othersAllowed returns how many other workers may be in the critical section together
// with a worker that is not a reader.
func othersAllowed(kind string) int {
	if kind == semaphoreKind {
		return permits - 1
	}
	return 0
}

// conflicting returns the section IDs in inside that can conflict with worker. That is
// all of them, except that readers do not conflict with other readers.
func conflicting(kind, worker string, inside []string) []string {
	return slices.DeleteFunc(slices.Clone(inside), func(sectionID string) bool {
		other, _, _ := strings.Cut(sectionID, "/")
		return isReader(kind, worker) && isReader(kind, other)
	})
}

// describeViolation returns the name of what a lock type must prevent, and its meaning.
func describeViolation(kind string) (name, meaning string) {
	switch kind {
	case rwKind:
		return "mutual exclusion violation", "a writer in the critical section with another worker"
	case semaphoreKind:
		return "permit limit violation", "more than two workers in the critical section"
	}
	return "mutual exclusion violation", "two workers in the critical section at the same time"
}

// violatesLock reports whether the lock type forbids these workers to be in the critical
// section at the same time.
func violatesLock(kind string, inside []string) bool {
	for _, worker := range inside {
		if !isReader(kind, worker) {
			return len(inside) > 1+othersAllowed(kind)
		}
	}
	return false
}

// describeHolders describes the current holders of a read/write lock or semaphore.
func describeHolders(kind string, inside []string) string {
	all := strings.Join(inside, ", ")
	switch {
	case kind == semaphoreKind:
		return fmt.Sprintf("%d of %d permits held by %s", len(inside), permits, all)
	case len(inside) > 1 || isReader(kind, all):
		return "read lock held by " + all
	}
	return "write lock held by " + all
}

// heldBy names what worker acquires, for the log and the summary.
func heldBy(kind, worker string) string {
	switch {
	case kind == semaphoreKind:
		return "a permit"
	case isReader(kind, worker):
		return "a read lock"
	case kind == rwKind:
		return "the write lock"
	}
	return "the lock"
}

// A permitLocker adapts a semaphore to locker by acquiring one permit at a time.
type permitLocker struct{ semaphore *holdfast.Semaphore }

func (p permitLocker) Lock(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return p.semaphore.Acquire(ctx, 1, opts...)
}
