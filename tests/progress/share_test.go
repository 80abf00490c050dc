package progress

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// hotAccount returns an application whose hot name gets calls at eight times its capacity.
// The other names are rarely busy.
func hotAccount(k kind, hotName string) scenario {
	s := scenario{
		kind: k, holders: 1, clients: 2, roundTrip: 2 * time.Millisecond,
		load: 8, hold: 40 * time.Millisecond, wait: 500 * time.Millisecond, lease: 10 * time.Second,
		application: application{names: []string{hotName}, otherLoad: 0.01, length: 5 * time.Second},
	}
	for i := range 200 {
		s.names = append(s.names, fmt.Sprint("shop:customer:", i))
	}
	return s
}

func (o Outcome) successRate() float64 { return float64(o.Completed) / float64(o.Calls()) }

// The hot name sorts before or after the others, and so does its server, which the seed
// decides. With three servers, most multi locks need two of them. Only the first case runs
// without -seeds.
func TestAMultiLockGetsItsShareOfAnOverloadedMember(t *testing.T) {
	t.Parallel()
	for i := range uint64(16) {
		s := hotAccount(kinds[i/2%2], []string{"shop:merchant", "shop:bank"}[i%2])
		s.kind.servers, s.multiShare = []int{1, 3}[i/4%2], []float64{0.85, 0.25}[i/8]
		name := fmt.Sprintf("%s, %s, %d servers, %v", s.kind.name, s.names[0], s.kind.servers, s.multiShare)
		if i > 0 && *seeds == 0 {
			break
		}
		redistest.RunVirtual(t, name, func(t *testing.T) {
			r := play(t, s, i+1)
			report := r.report()
			r.checkApplication(report)
			multi, single := report.Classes[hotMulti], report.Classes[hotSingle]
			if got, other := multi.successRate(), single.successRate(); got < other/2 || got > 2*other {
				t.Errorf("success rate: got %.2f, want it within a factor of two of a single lock's %.2f", got, other)
			}
			s.multiShare = 0
			alone := play(t, s, i+1).report().Classes[hotSingle]
			if got := multi.Completed + single.Completed; got*10 < alone.Completed*9 {
				t.Errorf("throughput: got %d calls, want 90%% of the %d with only single locks", got, alone.Completed)
			}
		})
	}
}

// All multi locks also share a member on another server. If new calls began there, they would
// keep it from those that have their turn at the overloaded one. With this seed, that server
// comes first.
func TestMultiLocksFindTheirOverloadedMember(t *testing.T) {
	redistest.QuickRows(t, "plain")
	t.Parallel()
	for _, name := range []string{"plain", "fair"} {
		open := fixture.ExclusiveLocks[name]
		s := scenario{
			kind: kind{name: name, servers: 2, extraTrips: 2}, sizes: 2, holders: 1, clients: 2, roundTrip: time.Millisecond,
			load: 4, hold: 10 * time.Millisecond, wait: 150 * time.Millisecond, lease: 10 * time.Second, turns: 100,
		}
		s.kind.openGroup = func(c []*holdfast.Client, size int) holdfast.Lock {
			if size == 1 {
				return open(c[0], "orders")
			}
			return c[0].MultiLock(open(c[0], "orders"), open(c[1], "stock"))
		}
		redistest.RunVirtual(t, name, func(t *testing.T) {
			r := play(t, s, 1)
			// The clients learn from their first timeouts.
			r.calls = slices.DeleteFunc(r.calls, func(c *call) bool { return c.at < 3*s.wait })
			classes := r.report().Classes
			if got, other := classes["large request"].successRate(), classes["small request"].successRate(); got < other/2 {
				t.Errorf("success rate: got %.2f, want half of a single lock's %.2f", got, other)
			}
		})
	}
}
