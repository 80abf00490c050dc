package worker

import (
	"testing"
	"testing/synctest"
	"time"
)

// Two calls are admitted and one is rejected. The result counts both groups, and reports
// the time to the last decision (Decided) apart from the time to the last return (Total).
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
