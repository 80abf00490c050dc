package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/script"
)

var semaphoreKinds = []string{semaphoreKind, string(inspect.Permits)}

// A resizeRequest sets a semaphore's size, or changes it by delta if size is 0.
type resizeRequest struct {
	kind        string // empty if it must be detected
	size, delta int
}

func resizeCommand(o *options) *cobra.Command {
	var request resizeRequest
	var size, delta string
	cmd := &cobra.Command{
		Use: "resize NAME", Short: "Change the number of permits of a semaphore",
		SuggestFor: []string{"permits", "scale", "semaphore"},
		Long: `Change the number of permits of an existing semaphore, and wake its waiters.
Holders keep their permits. If they have more than the new size, no permit is
free until enough have been released.

--permits sets the size, and can be repeated after a failure. Redisson does not
record who holds a plain semaphore, so its permits would come on top of that
size. Use --add for a plain semaphore that is shared with Java. If Redis does
not reply, the change may have been applied, so check with "holdfast show"
before you repeat --add.

A semaphore without recorded holders looks like any other integer in Redis.
It is resized only if --kind confirms what it is.`,
		Example: `  holdfast resize semaphore:gpu --permits 8
  holdfast resize semaphore:gpu --kind semaphore --add -2`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && (size == "") == (delta == "") {
				return cli.ArgumentError(cmd, "needs either --permits N or --add N")
			}
			return exactlyOneName(cmd, args)
		},
		ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := request.parse(size, delta); err != nil {
				return cli.UsageError(err)
			}
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				names, err := conn.resolveNames(ctx, args, true)
				if err != nil {
					return err
				}
				if request.kind, err = conn.semaphoreKindOf(ctx, names[0], request.kind); err != nil {
					return err
				}
				return conn.resize(ctx, names[0], request)
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	o.addEscapedFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&size, "permits", "", "set the size to `N` permits, including those that are held")
	f.StringVar(&delta, "add", "", "add `N` permits, or remove them if N is negative")
	cli.KindFlag(f, &request.kind, "", "`KIND` is semaphore (Semaphore) or permits (PermitSemaphore)")
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(semaphoreKinds, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
	return cmd
}

// parse reads --permits or --add. They are not integer flags, because "--permits +2" must
// not shrink the semaphore to 2.
func (r *resizeRequest) parse(size, delta string) error {
	n, err := strconv.Atoi(strings.TrimSpace(cmp.Or(size, delta)))
	inRange := err == nil && n >= -math.MaxInt32 && n <= math.MaxInt32
	switch {
	case r.kind != "" && !slices.Contains(semaphoreKinds, r.kind):
		return unknownKind(r.kind, semaphoreKinds)
	case size == "" && !inRange:
		return fmt.Errorf("--add must be a whole number from -%d to %[1]d, got %q", math.MaxInt32, delta)
	case size == "":
		r.delta = n
	case !inRange || n < 1 || strings.Contains(size, "+"):
		return fmt.Errorf("--permits must be a size from 1 to %d, got %q; for a relative change, use --add", math.MaxInt32, size)
	default:
		r.size = n
	}
	return nil
}

// semaphoreKindOf returns one of the semaphoreKinds, or an error if the key may be
// something else. given is --kind, which is needed unless the holders reveal the kind.
func (conn *redisConn) semaphoreKindOf(ctx context.Context, name, given string) (string, error) {
	locks, err := conn.reader.Locks(ctx, name)
	if err == nil {
		err = conn.reader.Count(ctx, locks)
	}
	if err != nil {
		return "", err
	}
	var problem string
	switch l := locks[0]; {
	case l.Kind == inspect.Latch:
		problem = "is a latch, not a semaphore"
	case l.Kind == inspect.RateLimiter:
		problem = "is a rate limiter, not a semaphore"
	case l.PartOf != "":
		problem = "is not a semaphore: it " + lockstatus.PartOfLimiter(l.PartOf)
	case l.Kind == inspect.Other:
		problem = "is not a semaphore: its key holds something else"
	case !l.Kind.Counter() && l.Kind != inspect.Free:
		problem = "is a lock, not a semaphore"
	case l.Value == nil:
		problem = "does not exist; a semaphore gets its size from the client that creates it"
	case len(l.Holders) == 0 && given == "":
		problem = fmt.Sprintf("is the integer %d and has no recorded holders; if it is a semaphore, "+
			"add --kind semaphore, or --kind permits for a PermitSemaphore", *l.Value)
	case len(l.Holders) == 0:
		return given, nil
	case given != "" && given != string(l.Kind):
		problem = fmt.Sprintf("is in use as --kind %s, not %s", l.Kind, given)
	default:
		return string(l.Kind), nil
	}
	return "", errors.New(inspect.Quoted(name) + " " + problem)
}

// A resizable is a semaphore of either kind.
type resizable interface {
	Permits(context.Context) (free, held int, err error)
	AddPermits(context.Context, int) error
}

// resize makes the change in one call, which the library applies at most once however
// often it is resent. A plain semaphore has no operation that sets its size, so the
// difference is added, and the result is read back to detect a concurrent change.
func (conn *redisConn) resize(ctx context.Context, name string, r resizeRequest) error {
	client, err := conn.newClient()
	if err != nil {
		return err
	}
	defer client.Close()
	var semaphore resizable = client.Semaphore(name)
	if r.kind != semaphoreKind {
		semaphore = client.PermitSemaphore(name)
	}
	free, held, err := semaphore.Permits(ctx)
	if err != nil {
		return err
	}
	before := free + held
	if r.kind != semaphoreKind && r.delta < 0 && before+r.delta < 0 { // a plain one may have more, held by Redisson
		return fmt.Errorf("%s has only %s, so %d cannot be removed", inspect.Quoted(name), cli.Plural(before, "permit"), -r.delta)
	}
	switch withIDs, ok := semaphore.(*holdfast.PermitSemaphore); {
	case r.size == 0:
		err = semaphore.AddPermits(ctx, r.delta)
	case ok:
		err = withIDs.SetPermits(ctx, r.size)
	default:
		err = semaphore.AddPermits(ctx, r.size-before)
	}
	if err != nil && script.ClassOf(err) != script.Refused {
		return fmt.Errorf(`%w; the change may have been applied: the size was %d, so check "holdfast show" before you try again`, err, before)
	} else if err != nil {
		return err
	}
	if free, held, err = semaphore.Permits(ctx); err != nil { // a failure would invite a second --add
		conn.warn("%s was resized, but its new size cannot be read: %s", inspect.Quoted(name), cli.ErrorText(err))
		return nil
	}
	if r.size != 0 && free+held != r.size {
		return fmt.Errorf("%s has %s instead of %d: it expired or was changed at the same time, perhaps by Redisson",
			inspect.Quoted(name), cli.Plural(free+held, "permit"), r.size)
	}
	summary := fmt.Sprintf("%s had %s and now has %d, with %d held", inspect.Name(name), cli.Plural(before, "permit"), free+held, held)
	if r.kind == semaphoreKind {
		summary += " (not counting any that Redisson holds)"
	}
	fmt.Fprintln(conn.stderr, summary)
	if conn.rdb.PTTL(ctx, conn.prefix+name).Val() > 0 {
		conn.warn("%s has a TTL; when it expires, the next client recreates it with its own initial permits", inspect.Quoted(name))
	}
	return nil
}
