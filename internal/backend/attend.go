package backend

import (
	"sync"
	"sync/atomic"
	"time"
)

// An Attendant looks after what lasts.
type Monitor interface {
	// Look does so, and tells when to look again; 0: nobody has a lock or waits for one.
	Scan() (again time.Duration)
	// Leave is called once, by Close: nobody looks any more.
	Stop()
}

// firstLook is how long locks are held or waited for before anybody looks: what is taken and freed at once costs one comparison.
const firstLook = time.Second

// attendance has the attendant look.
type attendance struct {
	attendant Monitor
	due       atomic.Bool // a look is due, or under way

	mu      sync.Mutex
	timer   *time.Timer
	closed  bool
	looking sync.WaitGroup
}

// SetAttendant has a look after this client. To be called before anything else.
func (b *Backend) SetMonitor(a Monitor) { b.attendance.attendant = a }

// Attend has the attendant look soon, unless it does anyway. What it is to see is there by now.
func (b *Backend) ScheduleScan() {
	if !b.attendance.due.Load() {
		b.attendance.arm(firstLook)
	}
}

func (a *attendance) arm(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.attendant == nil || !a.due.CompareAndSwap(false, true) {
		return
	}
	a.reset(d)
}

// reset is arm where a look is due. Under a.mu.
func (a *attendance) reset(d time.Duration) {
	if a.timer == nil {
		a.timer = time.AfterFunc(d, a.look) // ended by close
	} else {
		a.timer.Reset(d)
	}
}

func (a *attendance) look() {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return
	}
	a.looking.Add(1)
	a.mu.Unlock()
	defer a.looking.Done()
	again := a.attendant.Scan()
	if again == 0 {
		// Whoever came after this look and found another one due is seen by the next one, whoever comes from here on arms it.
		a.due.Store(false)
		if again = a.attendant.Scan(); again == 0 || !a.due.CompareAndSwap(false, true) {
			return
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.reset(again)
	}
}

// close ends the looks, and waits for one that is under way.
func (a *attendance) close() {
	a.mu.Lock()
	closed := a.closed
	a.closed = true
	if a.timer != nil {
		a.timer.Stop()
	}
	a.mu.Unlock()
	a.looking.Wait()
	if !closed && a.attendant != nil {
		a.attendant.Stop()
	}
}
