package presence

import (
	"context"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A scriptRun is the input of one execution of a script.
type scriptRun struct {
	keys []string
	args []any
}

// RunEach runs lua with args once for each set of keys, in pipelines.
func RunEach(ctx context.Context, rdb redis.UniversalClient, lua *redis.Script, keySets [][]string, args ...any) []*redis.Cmd {
	runs := make([]scriptRun, len(keySets))
	for i, keys := range keySets {
		runs[i].keys, runs[i].args = keys, args
	}
	return runPipelined(ctx, rdb, lua, runs)
}

// runAll returns a reply for each run. Without pipelines, it stops at the first run that
// gets no reply, so that an outage costs one timeout.
func (r Reader) runAll(ctx context.Context, lua *redis.Script, runs []scriptRun) []*redis.Cmd {
	if len(runs) > 0 && (r.MayPipeline == nil || r.MayPipeline()) {
		return runPipelined(ctx, r.Redis, lua, runs)
	}
	replies := make([]*redis.Cmd, len(runs))
	for i, run := range runs {
		if i > 0 && gotNoReply(replies[i-1].Err()) {
			replies[i] = replies[i-1]
			continue
		}
		replies[i] = script.RunLua(ctx, r.Redis, lua, run.keys, run.args...)
		script.ReloadSlotsAfter(ctx, r.Redis, replies[i].Err())
	}
	return replies
}

// pipelineSize limits how many scripts are sent in one pipeline.
const pipelineSize = 500

// runPipelined sends the script's source only if the server has not cached it.
func runPipelined(ctx context.Context, rdb redis.UniversalClient, lua *redis.Script, runs []scriptRun) []*redis.Cmd {
	replies := make([]*redis.Cmd, 0, len(runs))
	for batch := range slices.Chunk(runs, pipelineSize) {
		first := len(replies)
		pipe := rdb.Pipeline()
		for _, run := range batch {
			replies = append(replies, lua.EvalSha(ctx, pipe, run.keys, run.args...))
		}
		_, _ = pipe.Exec(ctx) // each command records its own error
		for i, run := range batch {
			if err := replies[first+i].Err(); redis.HasErrorPrefix(err, "NOSCRIPT") {
				replies[first+i] = lua.Eval(ctx, pipe, run.keys, run.args...)
			} else {
				script.ReloadSlotsAfter(ctx, rdb, err)
			}
		}
		if pipe.Len() > 0 {
			_, _ = pipe.Exec(ctx)
		}
	}
	return replies
}

func gotNoReply(err error) bool {
	var reply redis.Error
	return err != nil && !errors.As(script.ExplainUnknownMaster(err), &reply)
}
