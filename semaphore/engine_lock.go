package semaphore

import "github.com/holdfast-go/holdfast/rlock"

// EngineLock is not for applications. It returns the lock that stands for n permits of
// s, or for as many as one call can acquire if that is fewer. It returns nil unless s is
// a *Semaphore or a *PermitSemaphore.
func EngineLock(s any, n int) *rlock.Lock {
	semaphore, ok := s.(interface{ inner() *pool })
	if !ok {
		return nil
	}
	p := semaphore.inner()
	return (*rlock.Lock)(p.lock(min(n, p.maxPerCall), false))
}
