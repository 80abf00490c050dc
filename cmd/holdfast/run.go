package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

// A runner runs a command under a lock.
type runner struct {
	*operator
	kind    string
	quorum  string
	wait    time.Duration
	noWait  bool
	lease   time.Duration
	atLeast time.Duration
	grace   time.Duration
	busy    int
	permits int

	waits  bool  // --wait was given
	server *desk // a server that responded at the start
}

func runCommand(o *operator) *cobra.Command {
	r := &runner{operator: o}
	cmd := &cobra.Command{
		Use: "run NAME... -- COMMAND [ARG...]", Short: "Run a command under a lock",
		Long: `Run a command under a lock; with several names, under all of them or none.
By default it waits for the lock. With --kind semaphore it holds one permit,
which limits the number of concurrent jobs.

The lock is held until the job has ended: the command and the processes that it
started. Standard input and signals reach the command. If it exits after a stop
signal, the remaining processes are killed after --grace.

While Redis does not respond, the job gets SIGTERM --grace before the lock can
expire (at most half of --lease), and then SIGKILL. If the lock is deleted or
force-unlocked, the job gets SIGTERM a third of --lease later at most, and
SIGKILL after --grace; until then it may overlap the next holder. So may a job
whose "holdfast run" is suspended (SIGSTOP) for longer than --lease.

` + platformHelp + `

Environment of the command:
  HOLDFAST_LOCK   the names, separated by spaces
  HOLDFAST_OWNER  one owner, even with several names
  HOLDFAST_TOKEN  with --kind fenced, one fencing token per name

The exit status is the command's (128+N if signal N killed it), or:
  69        Redis is unreachable at the start, or until --wait expires
  75        the lock is busy (see -E)
  76        the lock was lost, or the job was stopped before it could expire
  126, 127  the command cannot be executed, or was not found`,
		Example: "  holdfast run lock:nightly-report --no-wait -- ./report.sh\n  holdfast run lock:tick --no-wait --at-least 50s -- ./every-minute.sh\n  holdfast run lock:orders lock:stock --wait 2s -- ./move.sh\n  holdfast run semaphore:gpu --kind semaphore --permits 4 -- ./encode.sh",
		Args: func(cmd *cobra.Command, args []string) error {
			if n := cmd.ArgsLenAtDash(); n < 1 || n == len(args) {
				return errors.New(`run needs a name, "--" and a command, as in: holdfast run lock:orders -- ./job.sh`)
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			// ArgsLenAtDash does not help: cobra appends a "--" while it completes.
			if slices.Contains(os.Args, "--") {
				return nil, cobra.ShellCompDirectiveDefault // the command, and its files
			}
			return o.names(cmd, args, begun)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			n := cmd.ArgsLenAtDash()
			if err := r.checkKind(n, cmd.Flags().Changed("permits")); err != nil {
				return cli.UsageError(err)
			}
			r.waits = cmd.Flags().Changed("wait")
			return r.run(cmd.Context(), args[:n], args[n:])
		},
	}
	o.flags(cmd, "the same as --wait")
	_ = cmd.Flags().MarkHidden("timeout") // the flag is there
	o.escapedFlag(cmd)
	kindFlag(cmd, &r.kind, runKinds)
	f := cmd.Flags()
	f.IntVar(&r.permits, "permits", 0, "with --kind semaphore, create it with `N` permits if it does not exist")
	f.StringVar(&r.quorum, "quorum", "", "lock on a majority of the servers in `FILE`, one URL per line")
	durationFlag(f, &r.wait, "wait", 0, "wait no longer than this for the lock")
	f.BoolVarP(&r.noWait, "no-wait", "n", false, "do not wait")
	durationFlag(f, &r.lease, "lease", 30*time.Second, "lock TTL, renewed while the job runs")
	durationFlag(f, &r.atLeast, "at-least", 0, "keep the lock this long even if the job ends sooner, so that only one machine runs a cron job")
	durationFlag(f, &r.grace, "grace", 5*time.Second, "time until SIGKILL when the lock is lost, or when a stopped command leaves processes behind")
	f.IntVarP(&r.busy, "busy-status", "E", cli.ExitBusy, "exit `STATUS` if the lock is busy; 0 also suppresses the message")
	return cmd
}

// leastLease is what the library allows.
const leastLease = 100 * time.Millisecond

// options are what the lock is asked for with.
func (r *runner) options() (ask []holdfast.AcquireOption, err error) {
	switch {
	case r.noWait && (r.waits || r.timeout > 0):
		return nil, cli.UsageError(errors.New("--wait and --no-wait exclude each other"))
	case r.busy < 0 || r.busy > 255:
		return nil, cli.UsageError(fmt.Errorf("-E is an exit status, 0 to 255, got %d", r.busy))
	case r.lease < leastLease:
		return nil, cli.UsageError(fmt.Errorf("--lease is at least %v, got %v", leastLease, r.lease))
	case r.noWait:
		ask = append(ask, holdfast.WithWait(0))
	case r.waits:
		ask = append(ask, holdfast.WithWait(r.wait))
	case r.timeout > 0:
		ask = append(ask, holdfast.WithWait(r.timeout))
	}
	if r.atLeast != 0 {
		ask = append(ask, holdfast.WithMinHold(r.atLeast))
	}
	return ask, nil
}

func (r *runner) run(ctx context.Context, args, command []string) error {
	r.checkPrefix()
	names, err := r.parseNames(args)
	if err != nil {
		return err
	}
	ask, err := r.options()
	if err != nil {
		return err
	}
	path, err := exec.LookPath(command[0])
	if err != nil { // before anybody has to wait for it
		return cannotStart(err)
	}
	clients, done, err := r.clients(ctx, filepath.Base(command[0]))
	if err != nil {
		return err
	}
	defer done()
	r.server.warnOfLookAlikes(ctx, names)
	lock, err := r.lock(ctx, clients, names)
	if err != nil {
		return err
	}
	label := inspect.Quoted(strings.Join(names, " "))
	patience := time.AfterFunc(time.Second, func() { r.progress("waiting for " + label) })
	stopReaping := reapOrphans()
	hold, err := lock.Lock(ctx, ask...)
	stopReaping()
	patience.Stop()
	switch {
	case errors.Is(err, holdfast.ErrNotAcquired) && r.busy == cli.ExitOK:
		return nil // not a failure, and cron would mail any output
	case errors.Is(err, holdfast.ErrNotAcquired):
		return cli.Exit(r.busy, err)
	case errors.Is(err, holdfast.ErrUnavailable):
		return cli.Exit(cli.ExitUnavailable, err)
	case errors.Is(err, holdfast.ErrInvalidName), errors.Is(err, holdfast.ErrInvalidDuration):
		return cli.UsageError(err)
	case err != nil:
		return err
	}
	job := exec.Command(path, command[1:]...)
	job.Args[0] = command[0]
	job.Stdin, job.Stdout, job.Stderr = os.Stdin, r.stdout, r.stderr
	job.Env = append(os.Environ(), "HOLDFAST_LOCK="+strings.Join(args, " "), "HOLDFAST_OWNER="+hold.Owner())
	var tokens []string
	for _, name := range names {
		if token, ok := clients[0].FencedLock(name).Token(hold.Context(ctx)); ok {
			tokens = append(tokens, strconv.FormatInt(token, 10))
		}
	}
	if len(tokens) > 0 {
		job.Env = append(job.Env, "HOLDFAST_TOKEN="+strings.Join(tokens, " "))
	}
	s := &supervisor{runner: r, name: label, hold: hold}
	ended := s.supervise(ctx, job)
	switch err := hold.Unlock(context.Background()); {
	case s.aborted: // already reported
	case errors.Is(err, holdfast.ErrLost):
		return cli.Exit(cli.ExitLost, err)
	case err != nil:
		fmt.Fprintln(r.stderr, "holdfast:", cli.ErrorText(err))
	}
	return ended
}

// clients are those of all servers that the lock is on.
func (r *runner) clients(ctx context.Context, name string) (clients []*holdfast.Client, done func(), err error) {
	urls := []string{r.URL}
	if r.quorum != "" {
		if r.URL != "" {
			r.warn("--redis is ignored with --quorum")
		}
		if urls, err = lines(r.quorum); err == nil && len(urls) == 0 {
			err = fmt.Errorf("%s names no server", r.quorum)
		} else if again := connection.FirstDuplicate(urls); again != "" {
			err = fmt.Errorf("%s names one server twice: %s", r.quorum, connection.Redact(again))
		}
		if err != nil {
			return nil, nil, cli.UsageError(err)
		}
	}
	var closers []func()
	done = func() {
		for _, end := range closers {
			end()
		}
	}
	reached := 0
	for _, url := range urls {
		o := *r.operator
		o.URL = url
		d, err := o.connect(ctx)
		if err != nil && r.quorum != "" && ctx.Err() == nil && !cli.IsUsageError(err) { // a minority may be down
			rdb, invalid := connection.Dial(url, r.Cluster)
			if invalid != nil {
				done()
				return nil, nil, invalid
			}
			d = &desk{operator: &o, rdb: rdb}
		} else if err != nil {
			done()
			return nil, nil, err
		} else {
			r.server = d
			reached++
		}
		client, err := d.client(holdfast.WithWatchdogTimeout(r.lease), holdfast.WithClientInfo("holdfast run "+name))
		if err != nil {
			done()
			return nil, nil, cli.UsageError(err)
		}
		clients = append(clients, client)
		closers = append(closers, func() { _ = client.Close(); _ = d.rdb.Close() })
	}
	if reached <= len(urls)/2 {
		done()
		return nil, nil, cli.Exit(cli.ExitUnavailable, fmt.Errorf("only %d of %d servers can be reached", reached, len(urls)))
	}
	return clients, done, nil
}

// lock is the lock of these names, on all servers.
func (r *runner) lock(ctx context.Context, clients []*holdfast.Client, names []string) (locker, error) {
	if r.kind == semaphoreKind {
		return r.permit(ctx, clients[0], names[0])
	}
	var locks []holdfast.Lock
	for _, name := range names {
		var members []holdfast.Lock
		for _, c := range clients {
			l, err := lockOf(c, r.kind, name)
			if err != nil {
				return nil, err
			}
			members = append(members, l)
		}
		if r.quorum == "" {
			locks = append(locks, members[0])
		} else {
			locks = append(locks, clients[0].RedLock(members...))
		}
	}
	if len(locks) == 1 {
		return locks[0], nil
	}
	return clients[0].MultiLock(locks...), nil
}

var comment = regexp.MustCompile(`(^|\s)#.*`)

// lines are those of a file that are not empty, without comments.
func lines(name string) (all []string, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	scanner := bufio.NewScanner(f)
	for scanner.Scan() {
		line := comment.ReplaceAllString(strings.TrimPrefix(scanner.Text(), "\ufeff"), "")
		if strings.Contains(line, "\x00") {
			return nil, fmt.Errorf("%s is not UTF-8 text", name)
		}
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	return all, scanner.Err()
}

// progress explains a wait to a person. It prints nothing unless stderr is a terminal.
func (r *runner) progress(message string) {
	if terminal.IsTerminal(os.Stderr) {
		fmt.Fprintln(r.stderr, "holdfast:", message)
	}
}

// trustedUntil is when a hold ends unless it is renewed.
func trustedUntil(hold holdfast.Hold) time.Time {
	return hold.(interface{ TrustedUntil() time.Time }).TrustedUntil() // all holds of the library tell that
}

// cannotStart has the exit status of a shell.
func cannotStart(err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		return cli.Exit(127, err)
	}
	return cli.Exit(126, err)
}
