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

	scanning sync.Mutex // held during scan, whose second Scan may outlast the next timer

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

func (s *scanScheduler) schedule(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.monitor == nil || !s.scheduled.CompareAndSwap(false, true) {
		return
	}
	s.resetTimer(d)
}

// resetTimer sets the timer for the next scan. s.scheduled must be true, and s.mu must be
// held.
func (s *scanScheduler) resetTimer(d time.Duration) {
	if s.timer == nil {
		s.timer = time.AfterFunc(d, s.scan) // stopped by close
	} else {
		s.timer.Reset(d)
	}
}

func (s *scanScheduler) scan() {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.running.Add(1)
	s.mu.Unlock()
	defer s.running.Done()
	s.scanning.Lock()
	defer s.scanning.Unlock()
	next := s.monitor.Scan()
	if next == 0 {
		// A caller may have registered a hold after the scan above, seen that scheduled
		// was still true, and scheduled nothing. So clear the flag and scan again. The
		// second scan finds such a hold, and later callers schedule a scan themselves.
		s.scheduled.Store(false)
		if next = s.monitor.Scan(); next == 0 || !s.scheduled.CompareAndSwap(false, true) {
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.resetTimer(next)
	}
}

// close cancels future scans, waits for a running one, and stops the monitor.
func (s *scanScheduler) close() {
	s.mu.Lock()
	closed := s.closed
	s.closed = true
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.running.Wait()
	if !closed && s.monitor != nil {
		s.monitor.Stop()
	}
}
