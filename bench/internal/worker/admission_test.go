package worker

import (
	"testing"
	"testing/synctest"
	"time"
)

// Two calls are admitted and one is rejected. Decided ends with the rejection, and Total
// with the work of the last admitted call.
func TestABurstSeparatesAdmittedAndRejectedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := Burst{Calls: 3, Work: time.Minute}.Run(func(caller int, work func()) error {
			time.Sleep(time.Duration(caller) * time.Second)
			if caller < 2 {
				work()
			}
			return nil
		})
		want := BurstResult{Admitted: 2, Rejected: 1, Decided: 2 * time.Second, Total: time.Minute + time.Second}
		if got != want || err != nil {
			t.Errorf("got %+v and error %v, want %+v", got, err, want)
		}
	})
}
