package waitline

import (
	"testing"
	"time"
)

func TestOnlyAnEarlierDeadlineIsUrgent(t *testing.T) {
	t.Parallel()
	before := time.Now()
	for name, test := range map[string]struct {
		deadline time.Time
		want     bool
	}{
		"earlier":  {before.Add(-time.Second), true},
		"later":    {before.Add(time.Second), false},
		"no limit": {},
	} {
		var queues Queues[*int]
		head, _ := queues.Join(Name{Key: "orders"}, Request[*int]{})
		urgent := queues.Urgent(head, before)
		for range 2 { // the second caller must not close the channel again
			queues.Join(Name{Key: "orders"}, Request[*int]{Deadline: test.deadline})
		}
		got := false
		select {
		case <-urgent:
			got = true
		default:
		}
		if got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
