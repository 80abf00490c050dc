package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"
)

// A register detects overlaps without a clock. It lists the current holders of each lock,
// on a separate server without faults. A holder enters after Lock and leaves before
// Unlock, so only holds that may overlap are ever listed together. Workers also use the
// server to exchange messages.
type register struct{ rdb *redis.Client }

var (
	enterScript = redis.NewScript(`
local inside, met = redis.call('HGETALL', KEYS[1]), {}
for i = 1, #inside, 2 do
  if (ARGV[2] == 'writes' or inside[i + 1] == 'writes') and inside[i] ~= ARGV[3] then
    met[#met + 1] = inside[i]
    redis.call('HDEL', KEYS[1], inside[i])
  end
end
redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])
return met`)
)

// enter adds a hold, and removes and returns the holds that conflict with it. A read
// conflicts neither with other reads nor with the write hold under which it was acquired.
func (r register) enter(lock, hold string, reads bool, underWrite string) ([]string, error) {
	mode := "writes"
	if reads {
		mode = "reads"
	}
	conflicts, err := enterScript.Run(context.Background(), r.rdb, []string{lock}, hold, mode, underWrite).StringSlice()
	if err != nil {
		return nil, fmt.Errorf("register: %w", err)
	}
	return conflicts, nil
}

// leave removes a hold.
func (r register) leave(lock, hold string) error {
	if err := r.rdb.HDel(context.Background(), lock, hold).Err(); err != nil {
		return fmt.Errorf("register: %w", err)
	}
	return nil
}

// post adds a message to a queue in the register's server.
func (r register) post(queue, text string) {
	if err := r.rdb.LPush(context.Background(), "messages:"+queue, text).Err(); err != nil {
		fatal(fmt.Errorf("register: %w", err))
	}
}

// receive removes the oldest message from a queue. It returns "" if there is none.
func (r register) receive(queue string) (string, error) {
	text, err := r.rdb.RPop(context.Background(), "messages:"+queue).Result()
	if errors.Is(err, redis.Nil) {
		return "", nil
	}
	return text, err
}

// startTask counts a task that is about to count its latch down.
func (r register) startTask(latch string) {
	if err := r.rdb.Incr(context.Background(), "begun:"+latch).Err(); err != nil {
		fatal(fmt.Errorf("register: %w", err))
	}
}

// startedTasks returns how many of a latch's tasks have started.
func (r register) startedTasks(latch string) int64 {
	text, err := r.rdb.Get(context.Background(), "begun:"+latch).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		fatal(fmt.Errorf("register: %w", err))
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
