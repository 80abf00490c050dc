package replication

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The endpoint moves while a waiter's subscription stays on the old master. The client
// has no earlier replication ID to compare with, but the new master reports that it was
// promoted. The waiter must resubscribe there, and acquire within resumeLimit.
func TestSwitchoverMovesSubscriptionsAtTheFirstFailover(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		s.wantSubscriptionsToMove(s.promote, 0)
	})
}

// The endpoint moves to a server that has a copy of the data but has never been a
// replica, so only its different replication ID shows the change. A waiter must
// resubscribe there, and acquire within resumeLimit.
func TestSwitchoverMovesSubscriptionsToARestoredServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		s.wantSubscriptionsToMove(s.copyData, 1)
	})
}

// wantSubscriptionsToMove fails the test unless a waiter resumes within resumeLimit after
// a DNS name has moved, which leaves existing connections on the old master. The new
// master has no queue entry of the waiter. Before the move, the waiter's pool loses its
// connections earlierResets times.
func (s *switchover) wantSubscriptionsToMove(prepareSuccessor func(), earlierResets int) {
	endpoint := newMovableDialer(s.RDB, s.Server.Addr())
	rdb := s.Dial(s.Server.Addr(), func(o *redis.Options) { o.Dialer = endpoint.dial })
	ping := func() {
		if err := rdb.Ping(s.Ctx()).Err(); err != nil {
			s.Fatal(err)
		}
	}
	h := s.MustLock(s.Client.FairLock("orders"))
	prepareSuccessor()
	client := s.NewClient(rdb)
	for range earlierResets {
		s.MustUnlock(s.MustLock(client.RLock("other")))
		s.Exec("CLIENT", "KILL", "TYPE", "normal")
		ping()
		time.Sleep(resumeLimit)
	}
	acquired := make(chan error, 1)
	waiter, ctx := client.FairLock("orders"), s.Ctx()
	go func() { acquired <- waiter.Do(ctx, func(context.Context) error { return nil }) }()
	time.Sleep(100 * time.Millisecond)
	endpoint.moveTo(s.successor.Addr())
	s.Exec("CLIENT", "KILL", "TYPE", "normal")
	s.moveEndpoint()
	ping()
	s.MustUnlock(h)
	if err := redistest.Await(s.T, resumeLimit, "the waiter returns", acquired); err != nil {
		s.Error(err)
	}
}

// After a release, the client watches for a failover for a minute, without any commands.
func TestWatchingForAFailoverSendsNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustUnlock(z.MustLock(z.Lock))
		commands := z.Server.Monitor(t)
		time.Sleep(2 * time.Minute)
		if got := commands(); len(got) > 0 {
			t.Errorf("got commands %q, want none", got)
		}
	})
}

// The probe tests whether the server accepts writes, whatever the type of the last used key.
// That must not cause an error, which Redis would count even if the script ignores it.
func TestProbesCauseNoErrorReplies(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		client := z.DirectClient(fixture.WithoutGrace) // otherwise the probe has its own key
		if _, err := client.Semaphore("workers", holdfast.WithInitialPermits(3)).Acquire(z.Ctx(), 1); err != nil {
			z.Fatal(err)
		}
		commands := z.Server.Monitor(z.T)
		time.Sleep(3 * time.Second)
		if countScripts(commands(), "server.identify") == 0 {
			z.Fatal("got no probe, want several")
		}
		if stats := z.RDB.Info(z.Ctx(), "errorstats").Val(); strings.Contains(stats, "WRONGTYPE") {
			z.Errorf("got %q, want no WRONGTYPE", stats)
		}
	})
}

// A closed connection is a symptom of a failover, after which a client looks for the locks
// that it has released. ConnMaxLifetime closes one every 5 s for 55 s. The client looks for
// its oldest release once if it can compare replication IDs, and five times under the rate
// limit that applies if it may not run INFO. It finds nothing, and so repeats no release.
func TestAPoolThatReplacesConnectionsCausesFewSearches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, info string
		want       int
	}{
		{"with INFO", "+info", 1},    // the first symptom has no ID to compare with
		{"without INFO", "-info", 5}, // three, and then one every 20 s
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			z := fixture.New(t)
			if err := z.Server.Do(z.Ctx(), "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", c.info).Err(); err != nil {
				t.Fatal(err)
			}
			rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) {
				o.Username, o.Password, o.ConnMaxLifetime = "app", "secret", 4900*time.Millisecond
			})
			client := z.NewClient(rdb)
			z.MustUnlock(z.MustLock(client.RLock("oldest")))
			for range 8 {
				z.MustUnlock(z.MustLock(client.RLock("orders")))
			}
			commands := z.Server.Monitor(t)
			for range 11 {
				time.Sleep(5 * time.Second)
				if err := rdb.Ping(z.Ctx()).Err(); err != nil {
					t.Fatal(err)
				}
			}
			lines := commands()
			if got := strings.Count(strings.Join(lines, "\n"), `"HEXISTS" "oldest"`); got != c.want {
				t.Errorf("got %d searches, want %d", got, c.want)
			}
			if got := countScripts(lines, "rlock.release"); got != 0 {
				t.Errorf("got %d repetitions, want none", got)
			}
		})
	}
}

// countScripts returns how many of the server's commands contain the script's name.
func countScripts(lines []string, name string) (n int) {
	for _, line := range lines {
		if !strings.HasPrefix(line, "lua ") && strings.Contains(line, `"`+name) {
			n++
		}
	}
	return n
}
