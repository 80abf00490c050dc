package ratelimiter

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

const (
	// frontCallers is how many callers an attempt includes at least, and lists one by one.
	frontCallers = 256
	// minPause is the least time from a refused attempt to the next one, unless that is
	// more than 1% of the interval. The permits that return meanwhile form one grant.
	minPause = 10 * time.Millisecond
	// leaveTimeout limits the wait for Redis to remove a claim, which Close and later
	// callers also wait for. A claim that stays expires.
	leaveTimeout = 250 * time.Millisecond
)

// A server is the state of the goroutine that serves a queue.
type server struct {
	*queue
	retry    backend.RetryState
	claimant string
	claimed  int64 // the demand for which Redis may have a claim of this queue
	// appetite is how many permits an attempt requests for callers beyond the front. It
	// follows the grants, so that the work per attempt does not grow with the queue.
	appetite int64
	// grantID changes only when a grant has been received. A retry therefore finds the
	// grant of an attempt whose reply was lost, and no grant is ever received twice.
	grantID string
}

// serve makes the attempts for all callers of the queue, one at a time. It removes the
// queue and returns when no caller and no claim is left.
func (q *queue) serve(name string) {
	defer q.Calls.Done()
	s := server{
		queue: q, retry: backend.RetryState{Backend: q.Backend, Lock: name},
		claimant: newID(), grantID: newID(), appetite: q.ops.quota.rate,
	}
	mu := &q.client.mu
	for {
		mu.Lock()
		if q.Running.Err() != nil {
			q.finishIf(func(*caller) bool { return true }, locking.ErrClosed)
		}
		switch pause := s.untilNextAttempt(); {
		case q.head == nil && s.claimed == 0:
			delete(q.client.queues, q.ops.keys[0])
			mu.Unlock()
			return
		case q.head == nil:
			mu.Unlock()
			s.dropClaim()
		case pause > 0:
			mu.Unlock()
			s.sleep(pause)
		default:
			head, r := q.head, s.nextRequest()
			mu.Unlock()
			s.attempt(head, r)
		}
	}
}

// untilNextAttempt returns how long the queue can rest. The mutex must be held.
func (s *server) untilNextAttempt() time.Duration {
	claimIsWrong := s.claimed == 0 && s.committed > 0 || s.demand <= s.claimed/2
	if !s.resting || claimIsWrong {
		return 0
	}
	f := s.forecast
	wait := f.wait(s.head.n)
	if wait == 0 {
		return 0
	}
	if s.head.collects && f.ahead == 0 {
		wait = min(wait, f.untilNextExpiry())
	}
	// Nothing announces a new rate or a lapsed claim, and this queue's claim needs renewing.
	// A check just before the turn would delay that by the least pause.
	least := min(minPause, f.interval/100)
	if check := min(f.interval, backend.FallbackPollInterval); wait > check+least {
		wait = check
	}
	wait = max(wait, least)
	// Counting from the send makes the next request arrive just as the permits return.
	return time.Until(f.sent.Add(wait))
}

func (s *server) sleep(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.wakeUp:
	case <-s.Closed:
	}
}

// nextRequest starts an attempt for the callers at the front. The mutex must be held.
func (s *server) nextRequest() request {
	s.resting, s.changed = false, false
	r := request{grantID: s.grantID, claimant: s.claimant, collect: s.head.collects}
	var totals []byte
	listed := int64(0)
	for c, i := s.head, 0; c != nil && (i < frontCallers || r.total < s.appetite) && r.total+c.n <= maxPermits; c, i = c.next, i+1 {
		// Beyond the front, the totals grow by an eighth each, which bounds the script's work.
		if r.total > listed && (i <= frontCallers || r.total-listed > listed/8) {
			totals, listed = append(strconv.AppendInt(totals, r.total, 10), ' '), r.total
		}
		c.inFlight = true
		r.total += c.n
	}
	r.totals = string(strconv.AppendInt(totals, r.total, 10))
	if s.committed > 0 {
		r.demand = s.demand
	}
	return r
}

// attempt sends r with the options and the span of head, and delivers the result.
func (s *server) attempt(head *caller, r request) {
	s.retry.LastAttempt = time.Now()
	op := s.Confirmer.Grant(head.limiter.ops.acquire(r))
	result := s.Exec(context.Background(), head.hookCtx, s.Closed, op)
	o, err := decodeOutcome(result.Replies[0], result.Sent)
	if err != nil {
		if len(result.Unanswered) > 0 {
			s.claimed = max(s.claimed, r.demand)
		}
		s.handleError(s.ExplainNoReply(s.ExplainClientMismatch(err)))
		return
	}
	s.retry.RecordBusy()
	s.claimed, s.appetite = min(max(r.demand-o.granted, 0), o.quota.rate), o.quota.rate
	if o.granted < r.total {
		s.appetite = 4 * o.granted
	}
	if o.granted > 0 {
		s.grantID = newID()
	}

	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.stored, s.lastErr = o.quota, nil
	// The permits of a caller that has given up go to the next one, but never to one that
	// arrived after the request was sent: Redis would count them from before its call.
	for c := s.head; c != nil && c.inFlight && c.n <= o.granted; c = s.head {
		o.granted -= c.n
		s.finish(c, nil)
	}
	s.endAttempt()
	if o.forecast != nil && s.head != nil && !s.changed {
		s.forecast, s.resting = o.forecast, true
		s.reviewAll()
		s.watchHead()
	}
}

func (s *server) endAttempt() {
	for c := s.head; c != nil && c.inFlight; c = c.next {
		c.inFlight = false
	}
}

// watchHead makes a large request collect its permits once its turn has slipped, as it does
// if Java takes each permit that returns. The mutex must be held.
func (s *server) watchHead() {
	c, f := s.head, s.forecast
	if c == nil || c.n == 1 {
		return
	}
	turn := f.received.Add(f.untilFree(f.ahead + c.n))
	if c.expected.IsZero() {
		c.expected = turn
	}
	if !c.collects && turn.Sub(c.expected) > minPause {
		c.collects, s.resting = true, false // begin with the permits that are free now
	}
}

// handleError fails the callers that a retry cannot help, and pauses before that retry.
func (s *server) handleError(err error) {
	if s.Running.Err() != nil {
		return
	}
	mu := &s.client.mu
	mu.Lock()
	if script.ClassOf(err) == script.Refused {
		s.finishIf(func(c *caller) bool { return c.inFlight }, err)
		mu.Unlock()
		return
	}
	s.endAttempt()
	s.retry.RecordError(err, false)
	s.lastErr = s.retry.LastError(err)
	s.finishIf(func(c *caller) bool { return !c.waits }, backend.PublicError(err))
	if s.head == nil {
		s.retry, s.lastErr = backend.RetryState{Backend: s.Backend, Lock: s.retry.Lock}, nil
		mu.Unlock()
		return
	}
	backoff, stop := context.WithCancel(s.Running)
	defer stop()
	s.stopBackoff = stop
	mu.Unlock()

	retries := s.retry.WaitToRetry(backoff, err)

	mu.Lock()
	defer mu.Unlock()
	s.stopBackoff = nil
	if !retries && backoff.Err() == nil { // the retry policy has stopped
		s.finishIf(func(*caller) bool { return true }, backend.PublicError(s.lastErr))
	}
}

// dropClaim gives up the queue's turn and the permits that it has collected.
func (s *server) dropClaim() {
	s.claimed = 0
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	s.Exec(ctx, s.Sender.BackgroundContext, nil, s.ops.acquire(request{claimant: s.claimant}))
}
