package backend

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Collect may find no reply just before the send succeeds.
func TestAnAttemptThatSucceedsDuringCollectIsStillUnanswered(t *testing.T) {
	done := make(chan struct{})
	close(done)
	call := &script.Call{Done: done, Replies: []script.Reply{{Values: []any{int64(1), int64(1)}}}}
	if got := (Result{Unanswered: []Send{{Call: call}}}).noReplyError(); got != ErrNoReply {
		t.Errorf("got %v, want ErrNoReply", got)
	}
}
