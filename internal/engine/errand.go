package engine

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Once has one thing done that counts, and is answered with two numbers. It may be sent several times: the first copy that is executed
// leaves a receipt, under that key, and the others find it. Receipts are kept for a minute, and no copy is sent later than copiesFor after the
// call began. With insist they go on in the background when this call returns without an answer.
//
// When the client is closed meanwhile, Close waits for a moment for what goes on in the background, and so does this call. An error that is
// ErrClosed alone means that nothing was sent. If it is ErrUnavailable too, nobody knows.
func ExecIdempotent(ctx context.Context, l *Lock, deed string, insist bool, op func(key, publish, receipt string) script.Op) ([]int64, error) {
	v, rest, err := l.once(ctx, insist, op)
	if rest != nil && errors.Is(err, locking.ErrClosed) {
		if answer, ok := rest.wait(); ok {
			v, err = l.numbers(answer)
		}
	}
	if err != nil {
		return nil, &locking.LockError{Op: deed, Name: l.Name(), Err: err}
	}
	return v, nil
}

// once is Once until the rest of it is in the background.
func (l *Lock) once(ctx context.Context, insist bool, op func(key, publish, receipt string) script.Op) (v []int64, rest *backgroundOp, err error) {
	if err := l.enter(ctx); err != nil { // until the errand is on its way, or Close would overtake it
		return nil, nil, err
	}
	defer l.engine.Calls.Done()
	receipt, began := keys.Receipt(l.resource.Key, l.resource.NewOwner(0).ID), time.Now()
	late := func() bool { return isLate(began, time.Now()) }
	dated := func(publish string) script.Op {
		op := op(l.resource.Key, publish, receipt)
		op.Expired = late
		return op
	}
	answer, err := l.question(ctx, dated)
	if err == nil {
		v, err = l.numbers(answer)
	}
	if errors.Is(err, locking.ErrClosed) {
		err = backend.MarkUnavailable(err)
	}
	if err != nil && insist && backend.ClassOf(err) != script.Refused && !late() {
		publish := l.engine.PublishMode.Command()
		rest = l.send(dated(cmp.Or(publish, "BOTH"))) // a cluster that is silent has not said how releases are told
	}
	return v, rest, err
}

// numbers are the two of an answer; none if it was done, and the log says that nobody could be told.
func (l *Lock) numbers(answer script.Reply) ([]int64, error) {
	if l.resource.LogIfPublishFailed(answer) {
		return nil, nil
	}
	return answer.Ints(2)
}

// insistFor is for how long copies go out in the background.
const insistFor = 30 * time.Second

// copiesFor is for how long copies go out at all. A process that stood still for a minute would find no receipt of those before. Tests shorten it.
var copiesFor = 45 * time.Second

// isLate tells whether no further copy may go out. Each of both clocks may have stood still with the machine, or have been set.
func isLate(began, now time.Time) bool {
	return now.Sub(began) >= copiesFor || now.Round(0).Sub(began) >= copiesFor
}

// An errand is an operation that is sent in the background until it is answered, as undos are.
type backgroundOp struct {
	engine   *Engine
	op       script.Op
	entry    watchdog.Entry
	over     atomic.Bool
	answered chan script.Reply // has room for the last one
}

func (l *Lock) send(op script.Op) *backgroundOp {
	e := &backgroundOp{engine: l.engine, op: op, answered: make(chan script.Reply, 1)}
	e.engine.Background.Add()
	now := time.Now()
	e.engine.Watchdog.Put(&e.entry, e, watchdog.Schedule{RenewAt: now, Retry: time.Second, Deadline: now.Add(insistFor)})
	return e
}

// wait waits for the answer, for as long as Close does.
func (e *backgroundOp) wait() (answer script.Reply, ok bool) {
	limit := time.NewTimer(backend.ReplyTimeout)
	defer limit.Stop()
	select {
	case answer = <-e.answered:
		return answer, true
	case <-limit.C:
		return answer, false
	}
}

// Renewal is the watchdog's question: what to send now.
func (e *backgroundOp) Renewal() script.Op { return e.op }

// Renewed takes the answer to one copy.
func (e *backgroundOp) Renewed(answer script.Reply, _ time.Time) {
	if isFinal(answer) {
		e.engine.Watchdog.Remove(&e.entry)
		select {
		case e.answered <- answer:
		default:
		}
		e.Lapsed()
	}
}

// Lapsed is its end.
func (e *backgroundOp) Lapsed() {
	if e.over.CompareAndSwap(false, true) {
		e.engine.Background.Remove()
	}
}
