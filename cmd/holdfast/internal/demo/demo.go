package demo

import (
	"context"
	"errors"
	"fmt"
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
)

// demoFlags are the flags of "holdfast demo".
type demoFlags struct {
	connection.Flags
	kind     string
	hasRedis bool
	plain    bool
	unlocked bool // hidden: the workers go in without a lock, to see the register count it
}

// Command returns "holdfast demo".
func Command(stdout, stderr *os.File) *cobra.Command {
	var f demoFlags
	cmd := &cobra.Command{
		Use: "demo", Short: "Show five processes without a lock, then with one; needs nothing",
		Long: `Show five processes without a lock, then with one. It takes 10 to 20 seconds and
uses an embedded Redis server.

Exits with 0 only if the lock kept the workers apart, and a fair lock was
granted in queue order.`,
		Example: "  holdfast demo --kind fair",
		Args:    cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.hasRedis = cmd.Flags().Changed("redis")
			if err := f.check(); err != nil {
				return cli.UsageError(err)
			}
			return cli.Exit(demo(cmd.Context(), f, stdout, stderr), nil)
		},
	}
	set := cmd.Flags()
	set.StringVar(&f.kind, "kind", plainKind, `rlock (the plain lock), fair (first come, first served), multi (several names `+
		`as one), red (a quorum of five servers, one of them is killed), rw (readers beside `+
		`each other, a writer alone) or semaphore (two permits for five workers)`)
	f.Register(set, `use the server at this `+"`URL`"+` instead of one of its own: redis://, rediss:// or unix://; `+
		`a cluster is recognised, or has several hosts: redis://a:7000,b:7000; `+
		`not with --kind red, which brings five servers of its own`)
	set.BoolVar(&f.plain, "plain", false, "lines of text, not a screen; so by itself when the output is no terminal")
	set.BoolVar(&f.unlocked, "without-lock", false, "")
	_ = set.MarkHidden("without-lock") // the flag is there
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(kinds, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// check refuses what does not go together.
func (f demoFlags) check() error {
	switch {
	case !slices.Contains(kinds, f.kind):
		return fmt.Errorf("--kind is one of %s, got %q", strings.Join(kinds, ", "), f.kind)
	case f.kind == redKind && (f.hasRedis || f.Cluster):
		return errors.New("--kind red brings five servers of its own, and takes no --redis and no --cluster")
	case f.Cluster && !f.hasRedis:
		return errors.New("--cluster needs --redis")
	}
	return nil
}

// lease is short, so that renewals and a takeover can be watched. Tests lengthen it.
var lease = time.Second

var names = []string{"worker-1", "worker-2", "worker-3", "worker-4", "worker-5"}

// demo runs the show and returns the exit status.
func demo(ctx context.Context, f demoFlags, stdout, stderr *os.File) int {
	var out output
	sums, err := perform(ctx, f, func() output {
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
	fmt.Fprintf(stdout, "%s%s\n", out.story(), sums)
	if sums.overlaps > 0 || sums.inversions > 0 {
		return cli.ExitFailure
	}
	return cli.ExitOK
}

// perform sets the stage, plays, and clears the stage again. The output is opened once the
// show can begin.
func perform(ctx context.Context, f demoFlags, open func() output) (_ summary, err error) {
	began := time.Now()
	s, err := serverOf(ctx, f)
	if err != nil {
		return summary{}, err
	}
	defer s.stop()
	b := brief{
		URL: s.URL, Cluster: s.Cluster, Kind: f.kind, Members: s.members, Lease: lease, Unlocked: f.unlocked,
		Prefix: "holdfast-demo:{" + uuid.NewString() + "}:", // one slot of a cluster
	}
	rdb, err := connection.Dial(s.URL, s.Cluster)
	if err != nil {
		return summary{}, err
	}
	defer rdb.Close()
	l, err := checkedLocks(ctx, b, s, began)
	if err != nil {
		return summary{}, err
	}
	defer l.close()
	defer func() { err = errors.Join(err, clear(rdb, b.Prefix)) }()

	crew, err := startCrew(names, b)
	defer crew.stop()
	if err != nil {
		return summary{}, err
	}
	return present(ctx, s, rdb, l, b, crew, began, open())
}

func serverOf(ctx context.Context, f demoFlags) (*server, error) {
	if f.kind == redKind {
		return ownQuorum()
	}
	if !f.hasRedis {
		return ownServer()
	}
	found, err := connection.Probe(ctx, f.URL, f.Cluster)
	if err != nil {
		return nil, err
	}
	return &server{Server: *found, stop: func() {}}, nil
}

// checkedLocks makes the clients of this process and has them look whether a foreign server
// suits.
func checkedLocks(ctx context.Context, b brief, s *server, began time.Time) (*locks, error) {
	l, err := openLocks(b)
	if err != nil || s.own {
		return l, err
	}
	limited, cancel := context.WithDeadline(ctx, began.Add(connection.Timeout))
	defer cancel()
	for _, client := range l.clients {
		if err := client.Check(limited); err != nil {
			_ = l.close()
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, connection.UnreachableError(s.Label, err)
		}
	}
	return l, nil
}

// clear removes the keys of the show; those of a quorum lock end with their servers.
func clear(rdb redis.UniversalClient, prefix string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	all := []string{newRegister(rdb, prefix).key}
	for _, name := range groupNames {
		all = append(all, prefix+name)
	}
	for _, companion := range []func(string) string{keys.Queue, keys.Timeout, keys.WaitingWriters, keys.PermitHolders} {
		all = append(all, companion(prefix+lockName))
	}
	return rdb.Del(ctx, all...).Err()
}

// present plays the show on a stage with a crew, and sums it up.
func present(ctx context.Context, server *server, rdb redis.UniversalClient, l *locks, b brief,
	crew *crew, began time.Time, out output) (summary, error) {
	o := newLookout(b.Kind, b.Prefix, l.rdbs)
	looks := make(chan look)
	watching, cancel := context.WithCancel(ctx)
	var threads sync.WaitGroup
	threads.Go(func() { o.watch(watching, looks) }) // ends below
	defer threads.Wait()
	defer cancel()
	defer out.close()

	s := &stage{
		began: began, server: server, lease: b.Lease, out: out,
		kind: b.Kind, lock: l.of(namesOf(b.Kind)), register: newRegister(rdb, b.Prefix),
		look:   o.look,
		events: crew.events, looks: looks,
		acts: actsOf(b.Kind), book: bookOf(b.Kind), sums: summary{kind: b.Kind, lease: b.Lease, workers: len(crew.processes)},
	}
	for _, p := range crew.processes {
		s.actors = append(s.actors, &actor{process: p})
	}
	s.say("%s on %s, with a lease of %s", titleOf(b.Kind), server.Label, seconds(b.Lease))
	if !server.own {
		s.say("in Redis all of it begins with %s", b.Prefix)
	}
	if err := s.play(ctx); err != nil {
		return summary{}, err
	}
	s.sums.visits, s.sums.most = len(s.book.visits), s.book.most
	if !shared(b.Kind) {
		s.sums.handoffs = durations(s.book.handoffs())
	}
	s.sums.overtaken = s.book.overtaken()
	s.sums.overlaps = s.book.overlaps(true)
	s.sums.neighbours, s.sums.inversions = s.book.order()
	return s.sums, nil
}
