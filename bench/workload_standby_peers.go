package main

import (
	"context"
	"fmt"
	"time"
)

// A renewer is a mutex of a library that does not renew leases automatically.
type renewer interface {
	Renew(ctx context.Context) error
}

// OpenPeer creates the worker's client for a library other than holdfast.
func (c *Child) OpenPeer(args OpenArgs, _ *struct{}) error {
	p, ok := peerNamed(args.Peer)
	if !ok {
		return fmt.Errorf("unknown peer %q", args.Peer)
	}
	l, err := p.openForManyNames(args.Addr, args.Lease)
	c.Library = peerLibrary{locker: l, lease: args.Lease}
	return err
}

// A peerLibrary builds leader election from a blocking acquire and periodic renewal.
type peerLibrary struct {
	locker locker
	lease  time.Duration
}

func (l peerLibrary) Lead(name string, changed func(leading bool)) error {
	l.lead(context.Background(), name, changed)
	return nil
}

// lead competes for name until ctx is done, and then releases it.
func (l peerLibrary) lead(ctx context.Context, name string, changed func(leading bool)) {
	// Without a deadline, redislock stops waiting after one lease.
	ctx, cancel := context.WithTimeout(ctx, 24*time.Hour)
	defer cancel()
	for ctx.Err() == nil {
		if m := l.locker.Named(name); m.Lock(ctx) == nil {
			changed(true)
			l.keep(ctx, m)
			changed(false)
		}
		time.Sleep(time.Second) // as holdfast.Lead does
	}
}

// keep returns when the lock is lost. If ctx is done first, it releases the lock.
func (l peerLibrary) keep(ctx context.Context, m mutex) {
	ticker := time.NewTicker(l.lease / 3)
	defer ticker.Stop()
	for m.Held() {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			_ = m.Unlock(context.WithoutCancel(ctx)) // or the lease expires
			return
		}
		if r, ok := m.(renewer); ok {
			_ = r.Renew(ctx) // retried at the next tick, until the lease expires
		}
	}
}

func (l peerLibrary) Acquire(ctx context.Context, name string) (func(context.Context) error, error) {
	m := l.locker.Named(name)
	return m.Unlock, m.Lock(ctx)
}
