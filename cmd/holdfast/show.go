package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

func showCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show NAME...", Short: "Show a lock's holders, lease and waiters",
		SuggestFor: []string{"status", "get", "info", "inspect", "describe"},
		Long: `Show a lock's holders and waiters, a semaphore's free permits, the count of a
latch, or a rate limiter's rate, free permits and number of waiting clients.
A rate limiter's Java waiters and per-client allowances are omitted.

A client reports its host, process, call site and trace ID within about 10
seconds of holding or waiting. Until then only a holder's client ID is known.
A holder's value (see "holdfast run --value") is printed as escaped text.

If a lock appears to be in a deadlock or stuck behind one, show takes about 2
seconds to confirm the cycle, and prints it.

If the server's failover grace period or recovery delay keeps a free lock from
being granted, show prints the time left.

Exits with 3 if one of the locks is free.

` + lockstatus.StatusHelp,
		Example: "  holdfast show lock:orders:42",
		Args:    atLeastOneName, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				names, err := conn.resolveNames(ctx, args, false)
				if err != nil {
					return err
				}
				if err := conn.checkPrefix(ctx, names); err != nil {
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
				lockstatus.AddPauses(ctx, conn.reader, statuses)
				if o.format == jsonFormat {
					err = o.printJSON(lockstatus.WithJSONNames(statuses))
				} else {
					for _, s := range statuses {
						fmt.Fprint(o.stdout, s.Detail(), lockstatus.DescribeDeadlocks(s.Deadlocks, lockstatus.FewCycles))
					}
				}
				isInvalid := func(s lockstatus.Status) bool { return s.Kind == inspect.Other || s.IsDamaged() }
				if err = cmp.Or(err, partial); err == nil && slices.ContainsFunc(statuses, isInvalid) {
					return cli.Exit(cli.ExitFailure, nil) // the output already explains it
				}
				isFree := func(s lockstatus.Status) bool { return len(s.Holders) == 0 && !s.Kind.Counter() && s.Limiter == nil }
				if i := slices.IndexFunc(statuses, isFree); i >= 0 && err == nil {
					return cli.Exit(cli.ExitFree, lockstatus.PatternHint(statuses[i].Name))
				}
				return err
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	o.explainsFree = true
	o.addOutputFlags(cmd)
	o.addEscapedFlag(cmd)
	return cmd
}
