package mutations

const (
	witnessFile = "internal/script/witness.lua"
	confirmFile = "internal/script/confirm.go"
)

// All lists the mutations.
var All = []Mutation{
	{
		Name: "release without an owner check",
		Edits: []Edit{
			{"rlock/release.lua", `if redis.call('HDEL', KEYS[1], owner) == 0 then return {-1, 0} end`, `redis.call('DEL', KEYS[1])`},
			{"rlock/release_each.lua", `redis.pcall('HDEL', KEYS[i], ARGV[4 * i - 2])`, `redis.pcall('DEL', KEYS[i])`},
		},
	}, {
		Name: "RESTORE replaces a held lock",
		Edits: []Edit{
			{"internal/script/command.go", `op.Args[0], &c.last)`, `op.Args[0], &c.last, "REPLACE")`},
			{"internal/script/restore.go", "r.streak.Store(0)\n\t\t\tcontinue", "continue"}, // contention would keep RESTORE off
		},
	}, {
		Name:  "renewal without an owner check",
		Edits: []Edit{{"rlock/renew.lua", `if redis.call('HEXISTS', KEYS[1], ARGV[2]) == 0 then`, `if false then`}},
	}, {
		Name: "duplicates change the hold count",
		Edits: []Edit{
			{"internal/script/command.go", `func (*command) NoRetry() bool { return true }`, `func (*command) NoRetry() bool { return false }`},
			{"rlock/acquire.lua", `count = math.max(tonumber(count), before + 1)`, `count = tonumber(count) + 1`},
			{"rlock/release.lua", `if after > 0 then`, `after = tonumber(redis.call('HGET', KEYS[1], owner) or 1) - 1
if after > 0 then`},
		},
	}, {
		Name:  "an owner is reused after an unknown outcome",
		Edits: []Edit{{"internal/engine/request.go", `if err != nil || len(result.Unanswered) > 0 {`, `if err != nil && len(result.Unanswered) == 0 {`}},
	}, {
		Name:  "no rollback",
		Edits: []Edit{{"internal/holding/rollback.go", "	u.send(at)\n", "	u.end()\n"}},
	}, {
		Name:  "resubscribing wakes no waiter",
		Edits: []Edit{{"pubsub/replies.go", "	t.everConfirmed = true\n	s.manager.wakeAll(t, \"\")\n", "	t.everConfirmed = true\n"}},
	}, {
		Name:  "a half-open subscription goes unnoticed",
		Edits: []Edit{{"pubsub/manager.go", `config.Silence = 3 * time.Second`, `config.Silence = time.Hour`}},
	}, {
		Name: "the trust window starts at the reply",
		Edits: []Edit{
			{"internal/holding/owner.go", `!now.Before(trustWindowEnd(sent, lease))`, `!now.Before(trustWindowEnd(time.Now(), lease))`},
			{"internal/holding/owner.go", `until := trustWindowEnd(sent, lease)`, `until := trustWindowEnd(time.Now(), lease)`},
		},
	}, {
		Name:  "releases are not repeated after a failover",
		Edits: []Edit{{"internal/holding/failover.go", `if len(batches) == 0 {`, `if len(batches) >= 0 {`}},
	}, {
		Name: "no persistence, and kill -9",
		// The round's configuration is the bug.
	}, {
		Name:  "a dead waiter stays at the head of the fair queue",
		Edits: []Edit{{"fairlock/acquire.lua", `or #dead == 32 or (score(head) or 0) > now then break end`, `or true then break end`}},
	}, {
		Name:  "fencing tokens are a plain counter",
		Edits: []Edit{{"fencedlock/acquire.lua", `redis.call('SET', KEYS[2], now)`, `redis.call('INCR', KEYS[2])`}},
	}, {
		Name:  "a transfer is accepted without an owner check",
		Edits: []Edit{{"rlock/take_up.lua", `redis.call('HEXISTS', KEYS[1], ARGV[3]) == 0`, `redis.call('EXISTS', KEYS[1]) == 0`}},
	}, {
		Name:  "Unlock ignores the minimum hold time",
		Edits: []Edit{{"internal/holding/minhold.go", `rest > 0 {`, `false && rest > 0 {`}},
	}, {
		Name:  "a leader uses the client's default lease",
		Edits: []Edit{{"internal/engine/lock.go", `if l.resource.Lease == 0 {`, `if true {`}},
	}, {
		Name: "a non-reentrant lock is reentered",
		Edits: []Edit{
			{"internal/engine/acquisition.go", `(outer.Resource.NoReentry || l.resource.NoReentry)`, `false`},
			{"internal/engine/request.go", `(r.o.Resource.NoReentry || r.a.lock.resource.NoReentry)`, `false`},
		},
	}, {
		Name:  "releasing a read hold frees its owner's write hold",
		Edits: []Edit{{"rwlock/read_release.lua", `values[1] == 'read' and `, ``}},
	}, {
		Name:  "a reader has no lease of its own",
		Edits: []Edit{{"rwlock/read_acquire.lua", `redis.call('SET', KEYS[2], '1', 'PX', ARGV[1])`, ``}},
	}, {
		Name:  "a writer ignores active readers",
		Edits: []Edit{{"rwlock/write_acquire.lua", `ttl ~= -2) then`, `redis.call('HGET', KEYS[1], 'mode') == 'write') then`}},
	}, {
		Name:  "a renewal does not extend permits",
		Edits: []Edit{{"semaphore/acquire.lua", `if held then redis.call('ZADD', KEYS[2], 'GT', expiry, holder) end`, ``}},
	}, {
		Name:  "permits with IDs are granted although too few are free",
		Edits: []Edit{{"semaphore/permits_acquire.lua", `if free and free >= n then`, `if free and free > 0 then`}},
	}, {
		Name:  "a duplicate counts a latch down again",
		Edits: []Edit{{"latch/count_down.lua", `if redis.call('PEXPIRE', KEYS[2], 60000) == 1 then`, `if false then`}},
	}, {
		Name:  "a latch opens without notifying its waiters",
		Edits: []Edit{{"latch/count_down.lua", `local published = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '0')`, `local published`}},
	}, {
		Name:  "expired entries stay in the advisory queue",
		Edits: []Edit{{"internal/advisory/queue.lua", `if #expired == 0 then`, `if true then`}},
	}, {
		Name:  "the advisory queue notifies no waiter",
		Edits: []Edit{{"internal/advisory/queue.lua", `redis.call(publish == 'BOTH' and 'PUBLISH' or publish, channel, message)`, `1`}},
	}, {
		Name: "a dead resting waiter keeps its long lease",
		Edits: []Edit{{"internal/advisory/queue.lua", "local function shorten(waiter, lease)\n",
			"local function shorten(waiter, lease)\n  if redis.call('ZSCORE', expiries, waiter) - now > 2000 then return true end\n"}},
	},

	// The failover options.
	{
		Name: "Sentinel without the options",
		// The round's configuration is the bug.
	}, {
		Name: "a cluster without the options",
		// The round's configuration is the bug.
	}, {
		Name: "a quorum without the recovery delay",
		// The round's configuration is the bug.
	}, {
		Name:  "the witness writes nothing before WAIT",
		Edits: []Edit{{witnessFile, `if ARGV[1] ~= '0' then redis.call('HSET', KEYS[1], 'write', '1') end`, ``}},
	}, {
		Name:  "WAIT goes to any node of a cluster",
		Edits: []Edit{{confirmFile, `process(ctx, p.to, pipeline...)`, `process(ctx, f.topology.rdb, pipeline...)`}},
	}, {
		Name:  "no rollback after an error reply to WAIT",
		Edits: []Edit{{confirmFile, `Reply{Err: untrusted{reason}}`, `Reply{Err: reason}`}},
	}, {
		Name:  "the marker has the run ID",
		Edits: []Edit{{witnessFile, `string.sub(info, at + 1, at + 40)`, `string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')`}},
	}, {
		Name:  "the marker starts without replicas",
		Edits: []Edit{{witnessFile, `if online < tonumber(ARGV[1]) then return {micros, -1} end`, ``}},
	},
}
