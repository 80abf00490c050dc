package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast"
)

// The kinds that let several in at once.
const (
	rwKind        = "rw"
	semaphoreKind = "semaphore"
)

// permits is how many a show's semaphore has; crowdOf counts on it.
const permits = 2

// writers are the workers that write in a show of the read/write lock. The others read.
var writers = []string{names[2], names[3]}

// reads tells whether a worker does; who is none of them writes.
func reads(kind, worker string) bool {
	return kind == rwKind && slices.Contains(names, worker) && !slices.Contains(writers, worker)
}

// shared tells whether several may be inside at once.
func shared(kind string) bool { return kind == rwKind || kind == semaphoreKind }

// roomBeside is how many others may be inside with somebody who does not read.
func roomBeside(kind string) int {
	if kind == semaphoreKind {
		return permits - 1
	}
	return 0
}

// met are those of the visits inside who may not be there if nothing else is: not those who read as the worker does.
func met(kind, worker string, inside []string) []string {
	return slices.DeleteFunc(slices.Clone(inside), func(visit string) bool {
		other, _, _ := strings.Cut(visit, "/")
		return reads(kind, worker) && reads(kind, other)
	})
}

// crowdOf is what a show of that kind is there to prevent: as a sentence, and shorter.
func crowdOf(kind string) (sentence, label string) {
	switch kind {
	case rwKind:
		return "a writer was not alone", "a writer not alone"
	case semaphoreKind:
		return "three workers were inside at once", "three inside at once"
	}
	return "two workers were inside at once", "two inside at once"
}

// crowded tells whether these workers should not be inside together.
func crowded(kind string, inside []string) bool {
	for _, worker := range inside {
		if !reads(kind, worker) {
			return len(inside) > 1+roomBeside(kind)
		}
	}
	return false
}

// company tells who is inside a lock that lets several in.
func company(kind string, inside []string) string {
	all := strings.Join(inside, ", ")
	switch {
	case kind == semaphoreKind:
		return fmt.Sprintf("%d of %d permits: %s", len(inside), permits, all)
	case len(inside) > 1:
		return all + " read"
	case reads(kind, all):
		return all + " reads"
	}
	return all + " writes"
}

// A onePermit is the lock that a semaphore is to who takes one permit at a time.
type onePermit struct{ of *holdfast.Semaphore }

func (p onePermit) Lock(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return p.of.Acquire(ctx, 1, opts...)
}
