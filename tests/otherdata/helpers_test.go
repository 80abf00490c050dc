package otherdata

import (
	"context"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const (
	key   = "orders"
	lease = 30 * time.Second // the default
	java  = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac"
)

type hash = map[string]string

var user = hash{"name": "Ada", "balance": "1000000000000"}

var kinds = map[string]func(*holdfast.Client) holdfast.Lock{
	"plain":  func(c *holdfast.Client) holdfast.Lock { return c.RLock(key) },
	"value":  func(c *holdfast.Client) holdfast.Lock { return c.RLock(key, holdfast.WithValue("a")) },
	"fair":   func(c *holdfast.Client) holdfast.Lock { return c.FairLock(key) },
	"fenced": func(c *holdfast.Client) holdfast.Lock { return c.FencedLock(key) },
	"read":   func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock(key).ReadLock() },
	"write":  func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock(key).WriteLock() },
	"multi":  func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("{orders}:a"), c.RLock(key)) },
}

// isReadWrite reports whether a subtest is for a kind that restores no TTL.
func isReadWrite(test string) bool { return path.Base(test) == "read" || path.Base(test) == "write" }

// An env is a fixture.Env with direct access to the lock's key.
type env struct {
	*fixture.Env
	admin redis.UniversalClient
}

func newEnv(t *testing.T, opts ...holdfast.Option) env {
	z := fixture.New(t, opts...)
	return env{z, z.Dial(z.Server.Addr())}
}

// forEachKind runs test in virtual time, with z.Lock and z.Other of each type.
func forEachKind(t *testing.T, test func(z env)) {
	t.Parallel()
	for name, open := range kinds {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newEnv(t)
			z.Lock, z.Other = open(z.Client), open(z.DirectClient())
			test(z)
		})
	}
}

// restrictedClient returns a client with only the given ACLs of docs/security.md, for any key.
func (z env) restrictedClient(acls ...int) *holdfast.Client {
	var rules []string
	for _, n := range acls {
		rules = append(rules, fixture.DocumentedACL(z.T, n)...)
	}
	fixture.SetUser(z.T, []*redistest.Server{z.Server}, slices.Concat(rules, []string{"allkeys", "allchannels"}))
	return z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" }))
}

// store adds fields to the key, and sets its TTL unless that is 0.
func (z env) store(fields hash, ttl time.Duration) {
	z.Helper()
	z.WantError("HSET", z.admin.HSet(z.Ctx(), key, fields).Err(), nil)
	if ttl > 0 {
		z.WantError("PEXPIRE", z.admin.PExpire(z.Ctx(), key, ttl).Err(), nil)
	}
}

func (z env) clear() { z.WantError("DEL", z.admin.Del(z.Ctx(), key).Err(), nil) }

// wantData checks the key's fields and its TTL, to within a second. 0 means no TTL.
func (z env) wantData(want hash, ttl time.Duration) {
	z.Helper()
	if got := z.admin.HGetAll(z.Ctx(), key).Val(); !maps.Equal(got, want) {
		z.Errorf("got %v, want %v", got, want)
	}
	if got := z.admin.PTTL(z.Ctx(), key).Val(); ttl == 0 && got != -1 || got > ttl || got < ttl-time.Second {
		z.Errorf("got a TTL of %v, want %v", got, ttl)
	}
}

func (z env) wantExpired() {
	z.Helper()
	if z.Exists(key) {
		z.Errorf("got a TTL of %v, want the lock expired", z.admin.PTTL(z.Ctx(), key).Val())
	}
}

// wantLoss checks that err is a loss that names the other data.
func (z env) wantLoss(op string, err error) {
	z.Helper()
	z.WantError(op, err, holdfast.ErrLost)
	z.WantRefusal(op, err, "other data")
}

// storeUnder runs store while it holds l, and returns the result of Do.
func (z env) storeUnder(l holdfast.Lock, fields hash, ttl time.Duration, opts ...holdfast.AcquireOption) error {
	return l.Do(z.Ctx(), func(context.Context) error { z.store(fields, ttl); return nil }, opts...)
}
