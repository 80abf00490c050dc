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

// describeViolation describes what a lock type must prevent, in a long and a short form.
func describeViolation(kind string) (sentence, label string) {
	switch kind {
	case rwKind:
		return "a writer was not alone", "a writer not alone"
	case semaphoreKind:
		return "three workers were inside at once", "three inside at once"
	}
	return "two workers were inside at once", "two inside at once"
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
		return fmt.Sprintf("%d of %d permits: %s", len(inside), permits, all)
	case len(inside) > 1:
		return all + " read"
	case isReader(kind, all):
		return all + " reads"
	}
	return all + " writes"
}

// A permitLocker adapts a semaphore to locker by acquiring one permit at a time.
type permitLocker struct{ semaphore *holdfast.Semaphore }

func (p permitLocker) Lock(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return p.semaphore.Acquire(ctx, 1, opts...)
}
