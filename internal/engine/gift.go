package engine

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// A gift is a lock on its way from one hold to another, as a text that people send about:
// "holdfast-lock.<least>.<until>.<id>.<checksum>", with numbers in base 36. An owner's id alone is none, so nobody takes the lock from
// one that lives.
type transferToken struct {
	id    string        // has the lock in Redis, and is trusted by nobody
	least time.Duration // for how long the lock is to be kept in any case
}

const giftMark = "holdfast-lock."

// String has two numbers for the time that is left: how much it is now, and when it is over by the time of day. Clocks may differ, so
// the reader takes the smaller rest.
func (g transferToken) String() string {
	until := int64(0)
	if g.least > 0 {
		until = time.Now().Add(g.least).UnixMilli()
	}
	text := giftMark + strconv.FormatInt(script.Milliseconds(g.least), 36) + "." + strconv.FormatInt(until, 36) + "." + g.id
	return text + "." + checksum(text)
}

func checksum(text string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(text))) }

var errNoGift = errors.New("holdfast: invalid transfer token; pass the string that GiveAway returned")

// readGift reads the text, with the spaces and newlines around it that it may have picked up on its way.
func readGift(text string) (g transferToken, err error) {
	text = strings.TrimSpace(text)
	end := strings.LastIndexByte(text, '.')
	if !strings.HasPrefix(text, giftMark) || end < len(giftMark) || text[end+1:] != checksum(text[:end]) {
		return g, errNoGift
	}
	parts := strings.SplitN(text[len(giftMark):end], ".", 3) // an id may have dots
	if len(parts) < 3 || parts[2] == "" {
		return g, errNoGift
	}
	ms, err1 := strconv.ParseInt(parts[0], 36, 64)
	until, err2 := strconv.ParseInt(parts[1], 36, 64)
	if err1 != nil || err2 != nil || ms < 0 || ms > locking.MaxDuration.Milliseconds() {
		return g, errNoGift
	}
	rest := min(time.Duration(ms)*time.Millisecond, time.Until(time.UnixMilli(until)))
	return transferToken{parts[2], max(0, rest)}, nil
}

// GiveAway ends a hold, and returns a text with which the lock can be taken up.
func GiveAway(ctx context.Context, h *holding.Hold, lease time.Duration) (text string, err error) {
	switch {
	case ctx == nil:
		err = backend.ErrNilContext
	case ctx.Err() != nil:
		err = backend.ContextError(ctx)
	case lease != 0:
		err = locking.CheckDuration("lease", lease)
	}
	var g transferToken
	if err == nil {
		g.id, g.least, err = h.GiveAway(ctx, lease)
	}
	if err != nil {
		return "", &locking.LockError{Op: "give away", Name: h.Name(), Err: err}
	}
	return g.String(), nil
}

// TakeUp makes a hold of a lock that was given away. It is an acquisition that never waits.
func TakeUp(ctx context.Context, l *Lock, text string, opts ...locking.AcquireOption) (locking.Hold, error) {
	h, err := l.takeUp(ctx, text, opts)
	if err != nil {
		return nil, &locking.LockError{Op: "take up", Name: l.Name(), Err: err}
	}
	return h, nil
}

func (l *Lock) takeUp(ctx context.Context, text string, opts []locking.AcquireOption) (*holding.Hold, error) {
	driver, ok := l.driver.(TransferDriver)
	if !ok {
		return nil, fmt.Errorf("holdfast: TakeUp does not support %s locks", l.Kind())
	}
	ask, err := locking.NewAcquire(opts...)
	if err != nil {
		return nil, err
	}
	if ask.Bounded || ask.MinHold != 0 {
		return nil, errors.New("holdfast: TakeUp supports only the options WithLease and WithMaxHold")
	}
	g, err := readGift(text)
	if err != nil {
		return nil, err
	}
	ask.Bounded, ask.MinHold = true, g.least
	if ask.Lease != 0 {
		ask.Lease = max(ask.Lease, g.least)
	}
	a := &acquisition{ask: ask, alone: true, anew: true}
	if _, err := a.begin(l, ctx, ctx); err != nil {
		return nil, err
	}
	defer a.end()
	var h *holding.Hold
	if err = a.prepare(); err == nil {
		h, err = a.try(&takeUpRequest{initialAcquire{a: a}, driver, g.id})
		if err != nil && !errors.Is(err, locking.ErrLost) {
			err = a.waitError(false, err)
		}
	}
	if a.Tracer != nil {
		a.tell(h, err)
	}
	return h, err
}

// A taking is the request of who takes up a lock that was given away. Its copies are all for one owner: the first one that is executed
// takes the lock, and the others find that it has it. Without an answer it is undone, as any acquire.
type takeUpRequest struct {
	initialAcquire
	driver TransferDriver
	id     string // has the lock
}

func (t *takeUpRequest) op() (*holding.Owner, script.Op) {
	l := t.a.lock
	t.o = l.resource.NewOwner(t.a.lease)
	if t.a.ask.MinHold > 0 {
		t.o.SetMinHold(t.a.ask.MinHold) // also if nobody hears the answer
	}
	return t.o, t.driver.TakeUp(l.resource.Key, t.id, t.o.ID, t.a.lease, t.a.PublishMode.ReleaseCommand())
}

func (t *takeUpRequest) reply(answer script.Reply, x backend.Result) (time.Time, error) {
	busyUntil, err := t.initialAcquire.reply(answer, x)
	if err == nil && !busyUntil.IsZero() {
		err = locking.ErrLost // that id does not have the lock
	}
	return time.Time{}, err
}
