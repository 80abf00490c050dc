package backend

import (
	"sync"
	"sync/atomic"
	"time"
)

// A Monitor periodically inspects the long-lived holds and waits of a client.
type Monitor interface {
	// Scan inspects them and returns the delay until the next scan, or 0 if no lock is
	// held or awaited.
	Scan() (next time.Duration)
	// Stop is called once, by Close, after the last Scan has returned.
	Stop()
}

// firstScanDelay is the time from ScheduleScan to the first scan. While a scan is
// scheduled, ScheduleScan costs one atomic load, so short holds stay cheap.
const firstScanDelay = time.Second

// A scanScheduler runs the scans of a Monitor from a timer.
type scanScheduler struct {
	monitor   Monitor
	scheduled atomic.Bool // a scan is scheduled or running

	mu      sync.Mutex
	timer   *time.Timer
	closed  bool
	running sync.WaitGroup
}

// SetMonitor sets the client's monitor. It must be called before the Backend is used.
func (b *Backend) SetMonitor(m Monitor) { b.scans.monitor = m }

// ScheduleScan schedules a scan unless one is already scheduled. The hold or wait that
// the scan should find must be visible to the monitor before the call.
func (b *Backend) ScheduleScan() {
	if !b.scans.scheduled.Load() {
		b.scans.schedule(firstScanDelay)
	}
}

func (a *scanScheduler) schedule(d time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.monitor == nil || !a.scheduled.CompareAndSwap(false, true) {
		return
	}
	a.resetTimer(d)
}

// resetTimer sets the timer for the next scan. a.scheduled must be true, and a.mu must be
// held.
func (a *scanScheduler) resetTimer(d time.Duration) {
	if a.timer == nil {
		a.timer = time.AfterFunc(d, a.scan) // stopped by close
	} else {
		a.timer.Reset(d)
	}
}

func (a *scanScheduler) scan() {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return
	}
	a.running.Add(1)
	a.mu.Unlock()
	defer a.running.Done()
	next := a.monitor.Scan()
	if next == 0 {
		// A caller may have registered a hold after the scan above, seen that scheduled
		// was still true, and scheduled nothing. So clear the flag and scan again. The
		// second scan finds such a hold, and later callers schedule a scan themselves.
		a.scheduled.Store(false)
		if next = a.monitor.Scan(); next == 0 || !a.scheduled.CompareAndSwap(false, true) {
			return
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.resetTimer(next)
	}
}

// close cancels future scans, waits for a running one, and stops the monitor.
func (a *scanScheduler) close() {
	a.mu.Lock()
	closed := a.closed
	a.closed = true
	if a.timer != nil {
		a.timer.Stop()
	}
	a.mu.Unlock()
	a.running.Wait()
	if !closed && a.monitor != nil {
		a.monitor.Stop()
	}
}
