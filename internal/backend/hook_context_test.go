package backend

import "testing"

// A batch joins the trace of its first call whose context is not the background context.
// Any other context for a probe would keep the command out of another caller's trace.
func TestAnUnsampledRequestHasTheBackgroundContext(t *testing.T) {
	t.Parallel()
	if got := HookContext(Unsampled(t.Context())); got != unsampledContext {
		t.Errorf("got %v, want the background context", got)
	}
}
