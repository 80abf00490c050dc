package script

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// This file sends single commands and scripts outside a Sender. Use it instead of the typed
// methods of a client that may be a cluster client.

// Send is to.Process, except that a cluster client of go-redis before 9.24 does not send
// COMMAND first. It asks a random node, which may be frozen, and meanwhile blocks every command
// whose step count is unknown. If the ACL denies COMMAND, it logs that and asks again for each
// command. The step count only matters for commands that it splits among nodes.
func Send(ctx context.Context, to processor, cmd redis.Cmder) error {
	cmd.SetStepCount(1)
	return to.Process(ctx, cmd)
}

// Do is rdb.Do with Send. The command's text has a space even if it has no arguments. The
// typed commands of go-redis always have one, and hooks such as Datadog's panic without it.
func Do(ctx context.Context, rdb redis.UniversalClient, args ...any) *redis.Cmd {
	cmd := redis.NewCmd(ctx, args...)
	cmd.SetVal("")
	_ = Send(ctx, rdb, cmd)
	return cmd
}

// RunLua is lua.Run with Send.
func RunLua(ctx context.Context, rdb redis.UniversalClient, lua *redis.Script, keys []string, args ...any) *redis.Cmd {
	return lua.Run(ctx, scripter{rdb}, keys, args...)
}

// A scripter replaces the two methods that redis.Script.Run calls.
type scripter struct{ redis.UniversalClient }

func (s scripter) Eval(ctx context.Context, source string, keys []string, args ...any) *redis.Cmd {
	return s.send(ctx, "eval", source, keys, args)
}

func (s scripter) EvalSha(ctx context.Context, digest string, keys []string, args ...any) *redis.Cmd {
	return s.send(ctx, "evalsha", digest, keys, args)
}

func (s scripter) send(ctx context.Context, name, script string, keys []string, args []any) *redis.Cmd {
	all := []any{name, script, len(keys)}
	for _, key := range keys {
		all = append(all, key)
	}
	return Do(ctx, s.UniversalClient, append(all, args...)...)
}
