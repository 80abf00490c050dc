package connection

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// withoutCommandTable keeps a cluster client from sending COMMAND, which an application's
// ACL denies. go-redis would repeat it on up to three nodes before every command, only to
// learn the distance between the command's keys. It uses that distance for commands that it
// splits among shards, and the CLI sends none.
//
// DisableRoutingPolicies would also avoid COMMAND, but would send commands without a key to
// a random node, including failed replicas.
type withoutCommandTable struct{}

func (withoutCommandTable) DialHook(next redis.DialHook) redis.DialHook { return next }

func (withoutCommandTable) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (withoutCommandTable) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		cmd.SetStepCount(1)
		return next(ctx, cmd)
	}
}
