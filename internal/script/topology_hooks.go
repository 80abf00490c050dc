package script

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// A go-redis hook has separate functions for single commands and for pipelines. If it
// rewrites keys in only one of them, a lock's key would depend on the load, and two
// clients could hold it under different keys. So scripts are pipelined only after
// checkPipelines has seen a key arrive unchanged or changed alike in both cases.
const (
	pipelinesUnchecked int32 = iota
	pipelinesSafe
	pipelinesUnsafe
)

// checkPipelines compares how a key arrives alone and in a pipeline, unless that is
// already known. After an error it remains unknown.
func (t *Topology) checkPipelines(to processor, key string) error {
	if t.pipelines.Load() != pipelinesUnchecked {
		return nil
	}
	var echoes [3]*command
	for i := range echoes {
		echoes[i] = t.echoCommand(key)
	}
	for i, commands := range [][]*command{echoes[:1], echoes[1:]} {
		sent := time.Now()
		if process(t.background, to, commands...); commands[0].Err() != nil {
			return commands[0].Err()
		}
		t.echoTimes[i].Store(int64(time.Since(sent)))
	}
	alone, _ := echoes[0].Text()
	t.keysRewritten.Store(alone != key)
	if pipelined, _ := echoes[1].Text(); pipelined == alone {
		t.pipelines.Store(pipelinesSafe)
	} else {
		t.pipelines.Store(pipelinesUnsafe)
	}
	return nil
}

// IsPrepared reports whether checkPipelines is done, so that an acquire takes one round trip.
func (t *Topology) IsPrepared() bool { return t.pipelines.Load() != pipelinesUnchecked }

// Preparation returns how long the two round trips of checkPipelines have taken. Each is 0
// until it has succeeded. The first may include the time to connect.
func (t *Topology) Preparation() (first, second time.Duration) {
	return time.Duration(t.echoTimes[0].Load()), time.Duration(t.echoTimes[1].Load())
}

// HelloWait returns how long the first acquire has so far waited for HELLO after those round
// trips.
func (t *Topology) HelloWait() time.Duration {
	start := t.helloWaitStart.Load()
	if start == 0 {
		return 0
	}
	return time.Duration(cmp.Or(t.helloWaitEnd.Load(), sinceEpoch(time.Now())) - start)
}

// prepareChecks is checkPipelines for the first acquire, which its check makes a pipeline.
// Meanwhile it sends HELLO, so that the check goes through no proxy that this reveals.
func (t *Topology) prepareChecks(to processor, key string) error {
	if t.pipelines.Load() != pipelinesUnchecked {
		return nil
	}
	// A dedicated connection may be the only one that the pool has.
	if _, dedicated := to.(checkedConn); t.nodes != nil || dedicated {
		return t.checkPipelines(to, key)
	}
	greet := func() { t.helloFailed.Store(Recovered(t.DetectMode) != nil) } // the acquire reports any error
	if !t.greeted.Swap(true) {
		var hello sync.WaitGroup
		hello.Go(greet)
		defer func() {
			t.helloWaitStart.Store(sinceEpoch(time.Now()))
			hello.Wait()
			t.helloWaitEnd.Store(sinceEpoch(time.Now()))
		}()
	}
	err := t.checkPipelines(to, key)
	// Repeating HELLO before the server replies would double the dials during an outage.
	if err == nil && t.helloFailed.Swap(false) {
		greet()
	}
	return err
}

// MayPipeline reports whether scripts that bypass the Sender may be pipelined. Until that
// is known, it contacts Redis. key is any key that the user may access.
func (t *Topology) MayPipeline(key string) bool {
	return t.checkPipelines(t.rdb, key) == nil && t.pipelines.Load() == pipelinesSafe
}

// echoCommand returns a command whose reply is key, as Redis received it.
func (t *Topology) echoCommand(key string) *command {
	c := newCommand(t.background, "eval", "return KEYS[1]", 1, key)
	c.SetFirstKeyPos(3)
	return c
}

// processAll sends commands as a pipeline if that is safe, and otherwise one by one. It
// stops when the connection fails or is closed, and gives that error to the remaining ones.
func (t *Topology) processAll(ctx context.Context, to processor, commands []*command) {
	if t.pipelines.Load() == pipelinesSafe {
		process(ctx, to, commands...)
		t.explainHangUp(commands)
		return
	}
	for i, c := range commands {
		process(ctx, to, c)
		if err := c.Err(); err != nil && !isReply(err) || isUnauthenticated(err) {
			for _, rest := range commands[i+1:] {
				rest.SetErr(err)
			}
			return
		}
	}
}

// explainHangUp gives the rest of a pipeline the error with which Redis closed an
// unauthenticated connection. Otherwise those commands would seem to have been lost. Only
// a plain client sends a whole pipeline over one connection.
func (t *Topology) explainHangUp(commands []*command) {
	i := slices.IndexFunc(commands, func(c *command) bool { return isUnauthenticated(c.Err()) })
	if i < 0 || t.plain == nil {
		return
	}
	for _, c := range commands[i+1:] {
		if ConnectionLost(c.Err()) {
			c.SetErr(commands[i].Err())
		}
	}
}
