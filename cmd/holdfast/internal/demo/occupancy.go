package demo

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// An occupancySet is a Redis set of the IDs of the critical sections in progress. A
// worker adds its ID after acquiring the lock and removes it before unlocking. The set is
// independent of the lock, so whenever two sections overlap, the later one finds the
// earlier one in the set.
type occupancySet struct {
	rdb redis.UniversalClient
	key string
}

// occupancyTTL expires the set if the demo itself is killed. No critical section lasts
// longer.
const occupancyTTL = 20 * time.Second

func newOccupancySet(rdb redis.UniversalClient, prefix string) *occupancySet {
	return &occupancySet{rdb: rdb, key: prefix + "inside"}
}

// enter atomically adds a section to the set and returns the other members, sorted. It is
// idempotent, so a retry is harmless.
func (o *occupancySet) enter(ctx context.Context, sectionID string) (others []string, err error) {
	var members *redis.StringSliceCmd
	_, err = o.rdb.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		tx.SAdd(ctx, o.key, sectionID)
		members = tx.SMembers(ctx, o.key)
		tx.PExpire(ctx, o.key, occupancyTTL)
		return nil
	})
	if err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(members.Val(), func(m string) bool { return m == sectionID })
	slices.Sort(others)
	return others, nil
}

// leave removes a section from the set, even if ctx is already canceled.
func (o *occupancySet) leave(ctx context.Context, sectionID string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	return o.rdb.SRem(ctx, o.key, sectionID).Err()
}
