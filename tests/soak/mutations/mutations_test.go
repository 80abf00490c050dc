package mutations

import "testing"

// Every mutation matches the library's current source. "make test" runs this test, so
// that a change to the library cannot silently invalidate a mutation.
func TestMutationsApply(t *testing.T) {
	for _, m := range All {
		if _, err := m.Apply("../../.."); err != nil {
			t.Error(err)
		}
	}
}
