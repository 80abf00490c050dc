package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

func showCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show NAME...", Short: "Show a lock's holders, lease and waiters",
		SuggestFor: []string{"status", "get", "info", "inspect", "describe"},
		Long: `Show a lock's holders and waiters, a semaphore's free permits, the count of a
latch, or a rate limiter's rate, free permits and number of waiting clients.

A client reports its host, process, call site and trace ID within about 10
seconds of holding or waiting. Until then only a holder's client ID is known.
A holder's value (see "holdfast run --value") is printed as escaped text.

If a lock appears to be in a deadlock or stuck behind one, show takes about 2
seconds to confirm the cycle, and prints it.

If the server's recovery delay keeps a free lock from being granted, show prints
the time left.

Exits with 3 if one of the locks is free.`,
		Example: "  holdfast show lock:orders:42",
		Args:    atLeastOneName, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				names, err := conn.resolveNames(ctx, args, false)
				if err != nil {
					return err
				}
				statuses, partial := conn.readLocks(ctx, names...)
				err = inspect.IgnorePartial(partial)
				if err != nil || len(statuses) == 0 {
					return partial
				}
				if err := conn.awaitDeadlocks(ctx, statuses); err != nil {
					return err
				}
				conn.addRecoveryDelays(ctx, statuses)
				if o.format == jsonFormat {
					err = o.printJSON(withJSONNames(statuses))
				} else {
					for _, s := range statuses {
						fmt.Fprint(o.stdout, s.detail(), describeDeadlocks(s.Deadlocks, fewCycles))
					}
				}
				isInvalid := func(s lockStatus) bool { return s.kind() == inspect.Other || s.isDamaged() }
				if err = cmp.Or(err, partial); err == nil && slices.ContainsFunc(statuses, isInvalid) {
					return cli.Exit(cli.ExitFailure, nil) // the output already explains it
				}
				isFree := func(s lockStatus) bool { return len(s.Holders) == 0 && !s.kind().Counter() && s.Limiter == nil }
				if i := slices.IndexFunc(statuses, isFree); i >= 0 && err == nil {
					return cli.Exit(cli.ExitFree, statuses[i].patternHint())
				}
				return err
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	o.addOutputFlags(cmd)
	o.addEscapedFlag(cmd)
	return cmd
}

// detail returns the lines that show prints for a lock.
func (s lockStatus) detail() string {
	var b strings.Builder
	state := "held"
	switch {
	case s.partOf != "":
		state = "not a lock: the key " + partOfLimiter(s.partOf)
	case s.isDamaged():
		state = "rate limiter, damaged"
	case s.Limiter != nil:
		state = "rate limiter"
	case s.kind() == inspect.Other:
		state = "not a lock: the key holds something else"
	case s.kind().Counter():
		state = s.counterTitle()
	case s.reservedFor() != nil && s.RecoveryDelay == nil:
		state = "free, but " + reservedText
	case len(s.Holders) == 0:
		state = "free"
	case s.readers() > 1:
		state += " by " + cli.Plural(s.readers(), "reader")
	}
	if s.RecoveryDelay != nil {
		state += ", but " + recoveringText
	}
	if s.Deadlocked {
		state += ", in a deadlock"
	} else if len(s.Deadlocks) > 0 {
		state += ", stuck behind a deadlock"
	}
	fmt.Fprintf(&b, "%s  %s\n", inspect.Text(s.Name), state)
	t := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	if s.RecoveryDelay != nil {
		s.RecoveryDelay.writeDetail(t)
	}
	s.writeCounter(t)
	for _, h := range s.Holders {
		h.writeDetail(t, s.kind())
	}
	switch {
	case s.kind().Counter():
	case s.reservedFor() != nil:
		fmt.Fprintf(t, "  expires\tin %s unless the waiter renews its reservation\n", formatDuration(s.reservedFor().KeptMS))
	case s.LeaseMS != nil:
		fmt.Fprintf(t, "  expires\tin %s unless renewed\n", formatDuration(s.LeaseMS))
	case len(s.Holders) > 0:
		fmt.Fprintf(t, "  expires\tnever (the lock has no lease)\n")
	}
	if s.Omitted > 0 {
		fmt.Fprintf(t, "  …\t%d more\n", s.Omitted)
	}
	if s.Limiter != nil {
		s.writeLimiter(t)
	} else if s.kind() != inspect.Other && s.kind() != inspect.Number {
		fmt.Fprintf(t, "  waiters\t%s\n", s.waiterCount())
	}
	for i, w := range s.Waiting {
		fmt.Fprintf(t, "  %d.\t%s\n", i+1, w)
	}
	if slices.ContainsFunc(s.Holders, holder.hasNotReported) {
		fmt.Fprint(t, "  note\thost unknown: a client reports it after about 10s of holding,\n",
			"\tunless its options or ACL permissions prevent that\n")
	}
	_ = t.Flush() // writing to memory cannot fail
	return b.String()
}

// hasNotReported reports whether a holdfast client is known only by its ID.
func (h holder) hasNotReported() bool {
	return h.Client.ID != "" && h.Client.Host == "" && !h.Client.Redisson
}

// writeDetail writes the lines for one holder to a tabwriter.
func (h holder) writeDetail(t io.Writer, kind inspect.Kind) {
	role := "holder"
	if kind == inspect.ReadWrite && !h.Writes {
		role = "reader"
	}
	if h.Client.ID != "" {
		fmt.Fprintf(t, "  %s\t%s\n", role, h.Client.describe(h.Owner))
	}
	if kind == inspect.Permits {
		fmt.Fprintf(t, "  permit\t%s\n", h.Owner)
	} else {
		fmt.Fprintf(t, "  owner\t%s%s\n", inspect.Text(h.Owner), h.countSuffix(kind))
	}
	if h.Value != "" {
		fmt.Fprintf(t, "  value\t%s\n", inspect.Text(h.Value))
	}
	if h.Site != "" {
		fmt.Fprintf(t, "  site\t%s\n", inspect.Brief(h.Site))
	}
	if h.TraceID != "" && h.SpanID == "" {
		fmt.Fprintf(t, "  trace\t%s (not sampled)\n", h.TraceID)
	} else if h.TraceID != "" {
		fmt.Fprintf(t, "  trace\t%s, span %s\n", h.TraceID, h.SpanID)
	}
	if h.HeldMS != nil {
		fmt.Fprintf(t, "  since\t%s ago\n", formatDuration(h.HeldMS))
	}
	if h.RenewedMS != nil {
		fmt.Fprintf(t, "  renewed\t%s ago\n", formatDuration(h.RenewedMS))
	}
	if kind.Counter() {
		fmt.Fprintf(t, "  expires\t%s\n", h.permitExpiry())
	}
}

// countSuffix returns the permit count or reentrant hold count that follows an owner.
func (h holder) countSuffix(kind inspect.Kind) string {
	switch {
	case kind == inspect.Semaphore:
		return ", " + cli.Plural(h.Count, "permit")
	case h.Count > 1:
		return fmt.Sprintf(", hold count %d", h.Count)
	}
	return ""
}

func (w waiter) String() string {
	text := w.Client.describe(w.Owner)
	if w.WaitsMS != nil {
		text += ", waiting for " + formatDuration(w.WaitsMS)
	}
	if w.Callers > 1 {
		text += fmt.Sprintf(", %d callers", w.Callers)
	}
	if w.KeptMS != nil && *w.KeptMS == 0 {
		text += ", queue entry expired"
	}
	return text
}
