package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

func (b *bench) primary() *server { return b.replication[0] }
func (b *bench) replica() *server { return b.replication[1] }

// startReplication starts a primary and its replica unless they are running, and starts
// the recovery delays. These servers are never flushed, because that would restart the
// delays.
func (b *bench) startReplication(ctx context.Context) (err error) {
	if b.replication != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	defer func() {
		if err != nil {
			for _, s := range b.replication {
				s.stop()
			}
			b.replication = nil
		}
	}()
	primary, err := startServer(ctx, "--repl-diskless-sync-delay", "0")
	if err != nil {
		return err
	}
	b.replication = append(b.replication, primary)
	host, port, _ := net.SplitHostPort(primary.addr)
	replica, err := startServer(ctx, "--replicaof", host, port)
	if err != nil {
		return err
	}
	b.replication = append(b.replication, replica)
	if err := awaitReplica(ctx, primary.addr); err != nil {
		return fmt.Errorf("the replica did not attach: %w", err)
	}
	// Each number of acknowledgements has its own delay. Check starts them together.
	for _, s := range safeguards {
		l, err := b.openWithSafeguard(s)
		if err != nil {
			return err
		}
		if err := errors.Join(l.(*holdfastLocker).client.Check(ctx), l.Close()); err != nil {
			return err
		}
	}
	return nil
}

// awaitReplica waits until a replica acknowledges a write. It can be listed as online up
// to a second earlier.
func awaitReplica(ctx context.Context, primary string) error {
	s, err := openStats(primary)
	defer s.close()
	for acks := int64(0); err == nil && acks == 0; {
		if err = s.redis.Set(ctx, "attached", 1, time.Second).Err(); err == nil {
			acks, err = s.redis.Wait(ctx, 1, 100*time.Millisecond).Result()
		}
	}
	return err
}
