package ratelimiter

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// The outcome of an invalid reply must be unknown, because permits may have been granted.
func TestAForecastNeedsAPositiveRateAndInterval(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		rate, milliseconds int64
		want               script.Class
	}{
		{1, 1, script.OK},
		{1e15 - 1, 1e12 - 1, script.OK}, // the largest that prune.lua accepts
		{0, 1000, script.Unknown},
		{-1, 1000, script.Unknown},
		{1, 0, script.Unknown},
		{1, -1, script.Unknown},
		{1, 1 << 58, script.Unknown}, // overflows to a duration of 0
	} {
		var reply script.Reply
		for _, value := range []int64{0, test.rate, test.milliseconds, 0, 0, 0, 0} {
			reply.Values = append(reply.Values, value)
		}
		_, err := decodeOutcome(reply, time.Now())
		if got := script.ClassOf(err); got != test.want {
			t.Errorf("reply %v: got %v of class %d, want class %d", reply.Values, err, got, test.want)
		}
	}
}
