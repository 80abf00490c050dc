package interop

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A pair is a client of each side, with a name that nobody else has.
type pair struct {
	*testing.T
	site *site
	java *remoteClient
	goes *holdfast.Client
	name string
}

// Semaphores and latches are shared between Go and a live Redisson.
func TestSynchronizers(t *testing.T) {
	for _, s := range sites {
		for kind, play := range map[string]func(*pair){
			"semaphore": semaphoreOfBoth, "permits": permitsOfBoth, "latch": latchOfBoth,
			"semaphore: killed holder": permitsOfTheDead,
		} {
			t.Run(s.name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				p := &pair{T: t, site: s, java: s.client(t, "Java", settings{}).(*remoteClient), name: fmt.Sprintf("%s-%d", strings.Fields(kind)[0], clientNumber.Add(1))}
				p.goes = p.client(settings{})
				play(p)
				t.Logf("left: %v", s.of(p.name).Do(t.Context(), "KEYS", "*"+p.name+"*").Val())
			})
		}
	}
}

func (p *pair) client(with settings) *holdfast.Client {
	p.Helper()
	c, err := openGo(p.site.rdb(), with)
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(c.close)
	return c.client
}

// begin has a Java thread of its own do something.
func (p *pair) begin(kind, op string, with request) <-chan reply {
	with.Op, with.Kind, with.Client, with.Names = op, kind, p.java.name, []string{p.name}
	with.Worker = fmt.Sprintf("worker-%d", workerNumber.Add(1))
	return p.java.agent.send(with)
}

// says waits for what comes of it, as JSON.
func (p *pair) says(answer <-chan reply) string {
	p.Helper()
	select {
	case got := <-answer:
		if got.Error != "" {
			p.Fatalf("Java: %s: %s", got.Error, got.Message)
		}
		return string(got.Value)
	case <-time.After(20 * time.Second):
		p.Fatal("Java did not answer")
		return ""
	}
}

func (p *pair) want(kind, op string, with request, want string) {
	p.Helper()
	if got := p.says(p.begin(kind, op, with)); got != want {
		p.Errorf("Java's %s: got %s, want %s", op, got, want)
	}
}

// fine fails the test at an error.
func (p *pair) fine(deed string, err error) {
	p.Helper()
	if err != nil {
		p.Fatalf("%s: %v", deed, err)
	}
}

// listens waits until so many of both sides listen for the name.
func (p *pair) listens(channel string, n int64) {
	p.Helper()
	redistest.Eventually(p, 15*time.Second, "somebody waits", func() bool { return p.site.subscribers(p, p.name, channel) >= n })
}

func semaphoreOfBoth(p *pair) {
	ctx, s := p.Context(), p.goes.Semaphore(p.name)
	channel := companion("redisson_sc", p.name)
	p.want("semaphore", "set", request{Permits: 3}, "true")
	if did, err := s.TrySetPermits(ctx, 9); did || err != nil {
		p.Errorf("TrySetPermits after Java's: got %v, %v", did, err)
	}
	h, err := s.Acquire(ctx, 2)
	p.fine("Acquire", err)
	p.want("semaphore", "available", request{}, "1")
	p.want("semaphore", "tryAcquire", request{Permits: 2}, "false")
	waits := p.begin("semaphore", "acquire", request{Permits: 2})
	p.listens(channel, 1)
	p.fine("Unlock", h.Unlock(ctx))
	p.says(waits)

	came := make(chan error, 1)
	go func() {
		h, err := s.Acquire(ctx, 3)
		if err == nil {
			err = h.Unlock(ctx)
		}
		came <- err
	}()
	p.listens(channel, 1)
	p.want("semaphore", "release", request{Permits: 2}, "true")
	p.fine("Acquire once Java has released", <-came)
	p.want("semaphore", "add", request{Permits: -1}, "true")
	p.fine("AddPermits", s.AddPermits(ctx, 2))
	p.want("semaphore", "available", request{}, "4")
	p.want("semaphore", "drain", request{}, "4")
	p.fine("AddPermits of what Java took", s.AddPermits(ctx, 4))
	if free, held, err := s.Permits(ctx); free != 4 || held != 0 || err != nil {
		p.Errorf("Permits: got %d free, %d held, %v, want 4 and 0", free, held, err)
	}
}

// Permits of a Go process that died come back, and a Java waiter is woken for them.
func permitsOfTheDead(p *pair) {
	ctx := p.Context()
	lives := p.client(settings{watchdog: redistest.ShortLease}).Semaphore(p.name, holdfast.WithInitialPermits(3))
	one, err := lives.Acquire(ctx, 1) // whose renewals look after the dead
	p.fine("Acquire", err)
	dies := p.client(settings{watchdog: redistest.ShortLease})
	_, err = dies.Semaphore(p.name).Acquire(ctx, 2)
	p.fine("Acquire", err)
	waits := p.begin("semaphore", "acquire", request{Permits: 2})
	p.listens(companion("redisson_sc", p.name), 1)
	p.fine("Close", dies.Close())
	p.says(waits)
	p.want("semaphore", "available", request{}, "0")
	p.fine("Unlock", one.Unlock(ctx))
}

func permitsOfBoth(p *pair) {
	ctx, s := p.Context(), p.goes.PermitSemaphore(p.name)
	p.want("permits", "set", request{Permits: 3}, "true")
	h, err := s.Acquire(ctx, 2, holdfast.WithLease(time.Minute))
	p.fine("Acquire", err)
	p.want("permits", "available", request{}, "1")
	p.want("permits", "acquired", request{}, "2")
	waits := p.begin("permits", "acquire", request{Permits: 3})
	p.listens(companion("redisson_sc", p.name), 1)
	p.want("permits", "release", request{IDs: strings.Split(h.Owner(), ",")}, "2") // another process gives them back
	var ids []string
	if text := p.says(waits); json.Unmarshal([]byte(text), &ids) != nil || len(ids) != 3 {
		p.Fatalf("Java's acquire: got %s, want three ids", text)
	}
	if free, held, err := s.Permits(ctx); free != 0 || held != 3 || err != nil {
		p.Errorf("Permits: got %d free, %d held, %v, want 0 and 3", free, held, err)
	}
	came := make(chan error, 1)
	go func() {
		h, err := s.Acquire(ctx, 1)
		if err == nil {
			err = h.Unlock(ctx)
		}
		came <- err
	}()
	p.fine("Release of Java's", s.Release(ctx, ids...))
	p.fine("Acquire", <-came)
	p.fine("SetPermits", s.SetPermits(ctx, 5))
	p.want("permits", "available", request{}, "5")
	p.want("permits", "resize", request{Permits: 2}, "true")
	if free, held, err := s.Permits(ctx); free != 2 || held != 0 || err != nil {
		p.Errorf("Permits: got %d free, %d held, %v, want 2 and 0", free, held, err)
	}
}

func latchOfBoth(p *pair) {
	ctx, l := p.Context(), p.goes.CountDownLatch(p.name)
	channel := "redisson_countdownlatch__channel__{" + p.name + "}"
	for _, set := range []func(){
		func() { p.want("latch", "set", request{Permits: 2}, "true") },
		func() {
			did, err := l.TrySetCount(ctx, 2)
			if p.fine("TrySetCount", err); !did {
				p.Error("TrySetCount: the latch is above 0")
			}
		},
	} {
		set()
		waits := p.begin("latch", "await", request{})
		came := make(chan error, 1)
		go func() { came <- l.Wait(ctx) }()
		p.listens(channel, 2)
		p.fine("CountDown", l.CountDown(ctx))
		p.want("latch", "count", request{}, "1")
		p.want("latch", "countDown", request{}, "true")
		p.says(waits)
		p.fine("Wait", <-came)
	}
	p.want("latch", "set", request{Permits: 2}, "true")
	waits := p.begin("latch", "await", request{})
	p.listens(channel, 1)
	if deleted, err := l.Delete(ctx); !deleted || err != nil {
		p.Errorf("Delete: got %v, %v", deleted, err)
	}
	p.says(waits)
}
