package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

// demoFlags are the flags of "holdfast demo".
type demoFlags struct {
	connection.Flags
	kind     string
	hasRedis bool
	plain    bool
	// Hidden flag: the workers never lock, so that tests can check that violations are
	// detected.
	withoutLock bool
}

// Command returns the "holdfast demo" command.
func Command(stdout *os.File) *cobra.Command {
	var f demoFlags
	cmd := &cobra.Command{
		Use: "demo", Short: "Demonstrate locking with five processes; no Redis required",
		Long: `Run five worker processes that compete for a critical section, first without a
lock and then with one. The demo shows contention, lease renewal and recovery
from a crash. It takes 10 to 20 seconds and uses an embedded Redis server
unless --redis is given.

The exit status is 0 only if the lock was never violated and, with --kind fair,
was granted in FIFO order.`,
		Example: "  holdfast demo --kind fair",
		Args:    cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.hasRedis = cmd.Flags().Changed("redis")
			if err := f.validate(); err != nil {
				return cli.UsageError(err)
			}
			return cli.Exit(runDemo(cmd.Context(), f, stdout, cmd.ErrOrStderr()), nil)
		},
	}
	set := cmd.Flags()
	cli.KindFlag(set, &f.kind, plainKind, "lock type: rlock (reentrant lock), fair (FIFO order), "+
		"multi (several locks acquired together), red (quorum of five servers, one of which is killed), "+
		"rw (concurrent readers or one writer) or semaphore (two permits for five workers)")
	f.Register(set, "use the server at this `URL` (redis://, rediss:// or unix://) instead of the embedded one; "+
		"a cluster is detected automatically, or list its hosts: redis://a:7000,b:7000; "+
		"not supported with --kind red")
	set.BoolVar(&f.plain, "plain", false,
		"print log lines instead of a live screen (automatic if stdout is not a terminal)")
	set.BoolVar(&f.withoutLock, "without-lock", false, "")
	_ = set.MarkHidden("without-lock") // fails only for an unknown flag
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(kinds, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// validate rejects an unknown lock type and conflicting flags.
func (f demoFlags) validate() error {
	switch {
	case !slices.Contains(kinds, f.kind):
		return fmt.Errorf("--kind must be one of %s, got %q", strings.Join(kinds, ", "), f.kind)
	case f.kind == redKind && (f.hasRedis || f.Cluster):
		return errors.New("--kind red uses embedded servers; remove --redis and --cluster")
	case f.Cluster && !f.hasRedis:
		return errors.New("--cluster requires --redis")
	}
	return nil
}

// lease is short so that renewals and an expiry happen within seconds. Tests lengthen it.
var lease = time.Second

var workerNames = []string{"worker-1", "worker-2", "worker-3", "worker-4", "worker-5"}

// runDemo runs the demo, prints the summary or the error, and returns the exit status.
func runDemo(ctx context.Context, f demoFlags, stdout *os.File, stderr io.Writer) int {
	var out output
	result, err := setUpAndRun(ctx, f, func() output {
		out = newOutput(f, stdout)
		return out
	})
	switch {
	case ctx.Err() != nil && err != nil:
		fmt.Fprintln(stderr, "holdfast: interrupted")
		if !errors.Is(err, context.Canceled) {
			fmt.Fprintln(stderr, "holdfast:", cli.ErrorText(err))
		}
		return cli.ExitInterrupted
	case err != nil:
		fmt.Fprintln(stderr, "holdfast:", cli.ErrorText(err))
		return cli.ExitFailure
	}
	fmt.Fprintf(stdout, "%s%s\n", out.transcript(), result)
	if result.violations > 0 || result.inversions > 0 {
		return cli.ExitFailure
	}
	return cli.ExitOK
}

// setUpAndRun starts the servers, clients and workers, runs the scenarios and cleans up.
// It calls openOutput only after setup has succeeded, so a setup error leaves the
// terminal untouched.
func setUpAndRun(ctx context.Context, f demoFlags, openOutput func() output) (_ summary, err error) {
	started := time.Now()
	srv, err := openServer(ctx, f)
	if err != nil {
		return summary{}, err
	}
	defer srv.stop()
	cfg := workerConfig{
		URL: srv.URL, Cluster: srv.Cluster, Kind: f.kind, Members: srv.members,
		Lease: lease, WithoutLock: f.withoutLock,
		// The hash tag keeps all keys in one cluster slot.
		Prefix: "holdfast-demo:{" + uuid.NewString() + "}:",
	}
	rdb, err := connection.Dial(srv.URL, srv.Cluster)
	if err != nil {
		return summary{}, err
	}
	defer rdb.Close()
	clients, err := openCheckedClients(ctx, cfg, srv, started)
	if err != nil {
		return summary{}, err
	}
	defer func() { err = errors.Join(err, deleteKeys(rdb, cfg.Prefix)) }()
	defer clients.close() // first, because an open client may write the epoch marker again

	pool, err := startWorkers(workerNames, cfg)
	defer pool.stop()
	if err != nil {
		return summary{}, err
	}
	return coordinate(ctx, srv, rdb, clients, cfg, pool, started, openOutput())
}

func openServer(ctx context.Context, f demoFlags) (*server, error) {
	if f.kind == redKind {
		return startEmbeddedQuorum()
	}
	if !f.hasRedis {
		return startEmbedded()
	}
	found, err := connection.Probe(ctx, f.URL, f.Cluster)
	if err != nil {
		return nil, err
	}
	return &server{Server: *found, stop: func() {}}, nil
}

// openCheckedClients creates the parent's lock clients. Unless the server is embedded, it
// also verifies with Client.Check that the server is suitable for locks.
func openCheckedClients(ctx context.Context, cfg workerConfig, s *server, started time.Time) (*lockClients, error) {
	l, err := openLockClients(cfg)
	if err != nil || s.embedded {
		return l, err
	}
	checkCtx, cancel := context.WithDeadline(ctx, started.Add(connection.Timeout))
	defer cancel()
	for _, client := range l.clients {
		if err := client.Check(checkCtx); err != nil {
			_ = l.close()
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, connection.UnreachableError(s.Label, err)
		}
	}
	return l, nil
}

// deleteKeys deletes the demo's keys. The keys of a quorum lock need no cleanup, because
// they disappear with their embedded servers.
func deleteKeys(rdb redis.UniversalClient, prefix string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	all := []string{newOccupancySet(rdb, prefix).key}
	for _, name := range multiLockNames {
		all = append(all, prefix+name)
	}
	for _, auxiliary := range []func(string) string{keys.Queue, keys.Timeout, keys.WaitingWriters, keys.PermitHolders} {
		all = append(all, auxiliary(prefix+lockName))
	}
	// On a cluster, the prefix's hash tag makes clients use the first name of the series.
	for _, marker := range []string{script.MarkerName, script.ClusterMarkerName(0)} {
		all = append(all, prefix+marker+script.EpochSuffix)
	}
	return rdb.Del(ctx, all...).Err()
}

// coordinate starts the monitor, runs the scenarios on the workers and returns the
// results. It closes out before it returns.
func coordinate(ctx context.Context, server *server, rdb redis.UniversalClient, clients *lockClients, cfg workerConfig,
	pool *workerPool, started time.Time, out output) (summary, error) {
	mon := newMonitor(cfg.Kind, cfg.Prefix, clients.rdbs)
	snapshots := make(chan snapshot)
	pollCtx, cancel := context.WithCancel(ctx)
	var goroutines sync.WaitGroup
	goroutines.Go(func() { mon.poll(pollCtx, snapshots) }) // stopped by the deferred cancel
	defer goroutines.Wait()
	defer cancel()
	defer out.close()

	c := &coordinator{
		started: started, server: server, lease: cfg.Lease, out: out,
		kind: cfg.Kind, lock: clients.newLocker(lockNamesFor(cfg.Kind)), occupancy: newOccupancySet(rdb, cfg.Prefix),
		takeSnapshot: mon.takeSnapshot,
		events:       pool.events, snapshots: snapshots,
		scenarios: scenariosFor(cfg.Kind), history: historyFor(cfg.Kind), heading: "starting",
		summary: summary{kind: cfg.Kind, lease: cfg.Lease, workers: len(pool.processes)},
	}
	for _, p := range pool.processes {
		c.workers = append(c.workers, &workerState{process: p})
	}
	c.logf("using %s on %s; lease %s", lockTitle(cfg.Kind), server.Label, seconds(cfg.Lease))
	if !server.embedded {
		c.logf("key prefix: %s", cfg.Prefix)
	}
	if err := c.runAll(ctx); err != nil {
		return summary{}, err
	}
	c.summary.sections, c.summary.peakHolders = len(c.history.sections), c.history.peakHolders
	if !isShared(cfg.Kind) {
		c.summary.handoffs = durations(c.history.handoffs())
	}
	c.summary.overtaken = c.history.overtaken()
	c.summary.violations = c.history.violations(true)
	c.summary.queuePairs, c.summary.inversions = c.history.checkQueueOrder()
	return c.summary, nil
}
