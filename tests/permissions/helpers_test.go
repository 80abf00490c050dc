package permissions

import (
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// lockerRules is the ACL that plain locks need on a single server.
var lockerRules = []any{
	"reset", "on", ">secret", "~*", "&*", "+evalsha", "+eval", "+exists", "+hexists", "+hget", "+hset", "+hdel", "+hlen",
	"+pexpire", "+pttl", "+del", "+publish", "+subscribe", "+unsubscribe", "+ping", "+info",
}

// newLockerClient creates the user "locker" with lockerRules, and returns a client that
// connects as that user through the fault proxy.
func newLockerClient(z *fixture.Env, opts ...holdfast.Option) *holdfast.Client {
	z.Helper()
	changeACL(z, lockerRules...)
	rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "secret" })
	c := z.NewClient(rdb, opts...)
	if _, err := c.RLock("warm-up").IsLocked(z.Ctx()); err != nil {
		z.Fatal(err)
	}
	return c
}

// changeACL applies rules to the user "locker".
func changeACL(z *fixture.Env, rules ...any) {
	z.Helper()
	z.Exec(append([]any{"ACL", "SETUSER", "locker"}, rules...)...)
}
