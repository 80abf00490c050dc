package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/supervisor"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
)

// A run waits for its job, so a run inside that job must not wait for the same lock.
// Names and URLs cannot identify a lock, so each run passes its owners down, and the
// inner one asks Redis whether they hold what it needs. That requires no permission
// beyond those for locking. The result never grants a lock; it only ends a wait.

// runsVariable lists the runs that enclose a process, as "pid,owner,owner pid,owner".
const runsVariable = "HOLDFAST_RUNS"

// maxListedOwners keeps a run with thousands of names within the limit for a variable.
const maxListedOwners = 256

var errNested = errors.New(`held by an enclosing "holdfast run"`)

// An enclosingRun is a live process that has started us, directly or not.
type enclosingRun struct {
	entry  string // in runsVariable
	owners []string
	// waitsForUs is false if we are in another session. We may then be a daemon, which is
	// not part of the job.
	waitsForUs bool
}

// enclosingRuns omits the runs that have ended. Their owners may hold a lock until
// --at-least or the lease expires, and waiting for that is fine.
func enclosingRuns() (runs []enclosingRun) {
	for entry := range strings.FieldsSeq(os.Getenv(runsVariable)) {
		fields := strings.Split(entry, ",")
		if pid, err := strconv.Atoi(fields[0]); err == nil && pid > 0 {
			if exists, sameSession := supervisor.FindProcess(pid); exists {
				runs = append(runs, enclosingRun{entry, fields[1:], sameSession})
			}
		}
	}
	return runs
}

// describeRuns returns the value of runsVariable for a job under the hold in ctx.
func describeRuns(ctx context.Context) string {
	var text strings.Builder
	for _, run := range enclosingRuns() {
		text.WriteString(run.entry + " ")
	}
	text.WriteString(strconv.Itoa(os.Getpid()))
	owners, _ := holding.CarrierOf(ctx).Carried(nil)
	for _, owner := range owners[:min(len(owners), maxListedOwners)] {
		text.WriteString("," + owner.ID)
	}
	return text.String()
}

// checkNesting returns errNested if a lock cannot become available while we wait for it.
func (r *runner) checkNesting(ctx context.Context, names []string) error {
	var waiting, others []string
	for _, run := range enclosingRuns() {
		if run.waitsForUs {
			waiting = append(waiting, run.owners...)
		} else {
			others = append(others, run.owners...)
		}
	}
	for _, name := range names {
		switch blocked, err := r.blockedBy(ctx, name, waiting); {
		case err != nil:
			return cli.Exit(cli.ExitUnavailable, connection.UnreachableError(r.server.label, err))
		case blocked && r.kind == semaphoreKind:
			return fmt.Errorf("every permit of %s is %w, which waits for this command; if Redisson holds more, give the total with --permits",
				inspect.Quoted(name), errNested)
		case blocked:
			return fmt.Errorf("%s is %w, which waits for this command", inspect.Quoted(name), errNested)
		}
		if blocked, _ := r.blockedBy(ctx, name, others); blocked && (!r.hasWait || r.wait > 0) {
			r.warn("%s is %v in another session; that is a deadlock if its job waits for this command",
				inspect.Quoted(name), errNested)
		}
	}
	return nil
}

// blockedBy reports whether name cannot be acquired until one of the owners releases it.
// It returns only temporary errors, and none for a quorum, whose servers may be down. The
// acquisition reports the others.
func (r *runner) blockedBy(ctx context.Context, name string, owners []string) (bool, error) {
	if len(owners) == 0 {
		return false, nil
	}
	servers := 0
	for _, conn := range r.conns {
		held, err := r.holdAll(ctx, conn, name, owners)
		if err != nil && r.quorum == "" && connection.IsTemporary(err) {
			return false, err
		} else if err == nil && held {
			servers++
		}
	}
	return r.preventsQuorum(servers), nil
}

// holdAll reports whether the owners hold the lock, or all permits, on one server.
func (r *runner) holdAll(ctx context.Context, conn *redisConn, name string, owners []string) (bool, error) {
	key, theirs := r.prefix+name, 0
	for _, owner := range owners {
		if r.kind != semaphoreKind {
			if held, err := conn.rdb.HExists(ctx, key, owner).Result(); held || err != nil {
				return held, err
			}
		} else if err := conn.rdb.ZScore(ctx, keys.PermitHolders(key), owner).Err(); err == nil {
			theirs++
		} else if !errors.Is(err, redis.Nil) {
			return false, err
		}
	}
	// Redisson's holders are not recorded, so only --permits can reveal them.
	if theirs == 0 || theirs < r.permits {
		return false, nil
	}
	free, held, err := r.clients[0].Semaphore(name).Permits(ctx)
	return free+held <= theirs, err
}
