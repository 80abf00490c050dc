package redistest

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"
)

// LaunchWithReplica starts a master and its replica, and returns once the replica
// acknowledges writes. args apply to both. The caller must close both.
func LaunchWithReplica(args ...string) (master, replica *Server, err error) {
	if master, err = Launch(args...); err != nil {
		return nil, nil, err
	}
	if replica, err = launchReplica(master.Addr(), args); err == nil {
		err = replica.closeOnError(master.awaitAcknowledgement())
	}
	if err != nil {
		master.Close()
		return nil, nil, err
	}
	return master, replica, nil
}

// launchReplica starts a replica of the server at addr. It does not wait for the
// synchronization.
func launchReplica(addr string, args []string) (*Server, error) {
	return Launch(append([]string{"--replicaof", "127.0.0.1", portOf(addr)}, args...)...)
}

// awaitAcknowledgement waits until a replica acknowledges a write. It can be listed as
// online up to a second earlier.
func (s *Server) awaitAcknowledgement() error {
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	return s.wrapError("attach a replica to", poll(ctx, func() error {
		var acks *redis.Cmd
		// WAIT covers only the writes of its own connection.
		_, err := s.admin.Pipelined(ctx, func(pipe redis.Pipeliner) error {
			pipe.Set(ctx, "attached", 1, 0)
			pipe.Del(ctx, "attached")
			acks = pipe.Do(ctx, "WAIT", 1, 100)
			return nil
		})
		if err == nil && acks.Val() == int64(0) {
			err = errors.New("no replica acknowledges")
		}
		return err
	}))
}
