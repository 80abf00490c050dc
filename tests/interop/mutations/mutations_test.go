package mutations

import (
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/rwlock"
	"github.com/holdfast-go/holdfast/semaphore"
)

// The text that each mutation replaces occurs exactly once in its file or script.
func TestMutationsApply(t *testing.T) {
	for _, m := range Files {
		if _, err := m.Overlay(t.TempDir()); err != nil {
			t.Error(err)
		}
	}
	scripts := slices.Concat(rwlock.Verbs(), semaphore.Verbs())
	for _, m := range slices.Concat(ReadWriteLock, Semaphore, PermitSemaphore) {
		if _, err := m.Apply(scripts); err != nil {
			t.Error(err)
		}
	}
}
