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

func deadlocksCommand(o *options) *cobra.Command {
	var possibleInJSON bool
	cmd := &cobra.Command{
		Use: "deadlocks [NAME...]", Aliases: []string{"deadlock"},
		Short:      "Find calls that wait for each other's locks",
		SuggestFor: []string{"cycles", "stuck"},
		Long: `Find deadlocks: cycles of calls that each hold a lock and wait for the next.

With names, it prints only the cycles that these locks are part of or stuck
behind. Without names, it scans all keys for client info. A cycle is printed
after each of its processes has confirmed it, which takes about 2 seconds.

It sees only holdfast clients. They do not need WithDeadlockDetection. If a call
in a cycle does not wait with the context of its hold, the cycle cannot be
confirmed, and is printed as a possible deadlock. Scripts may act on the JSON
output, so that includes possible deadlocks only with --possible.

Exits with 5 if there is a confirmed deadlock, but not for a possible one.

` + lockstatus.DeadlockHelp,
		Example: `  holdfast deadlocks
  holdfast deadlocks lock:orders:42 --json`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				names, err := conn.resolveNames(ctx, args, false)
				if err != nil {
					return err
				}
				found, err := conn.reader.Deadlocks(ctx, names...)
				if ctx.Err() == nil {
					conn.warnOfUnconfirmed(found.Unconfirmed)
				} else if err != nil && len(found.Unconfirmed) > 0 {
					err = fmt.Errorf("found a possible deadlock, but confirming it takes about 2 seconds: %w", err)
				}
				if inspect.IgnorePartial(err) != nil && len(found.Confirmed)+len(found.Possible) == 0 {
					return err
				} else if err != nil {
					err = fmt.Errorf("deadlocks may be missing: %w", err)
				}
				if err = cmp.Or(conn.printDeadlocks(found, possibleInJSON), err); err != nil {
					return err
				}
				if len(found.Confirmed) > 0 {
					return cli.Exit(cli.ExitDeadlock, nil)
				}
				if len(found.Possible) == 0 {
					conn.explainNoDeadlocks(names, found)
				}
				return nil
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	o.addOutputFlags(cmd)
	o.addEscapedFlag(cmd)
	cmd.Flags().BoolVar(&possibleInJSON, "possible", false, "include possible deadlocks in the JSON output")
	return cmd
}

func (o *options) printDeadlocks(found inspect.Findings, possibleInJSON bool) error {
	if o.format == jsonFormat && !possibleInJSON && len(found.Possible) > 0 {
		o.warn("possible deadlocks are omitted from the JSON output; add --possible to include them")
		found.Possible = nil
	}
	deadlocks := make([]lockstatus.Deadlock, len(found.Confirmed)+len(found.Possible))
	for i, d := range slices.Concat(found.Confirmed, found.Possible) {
		deadlocks[i] = lockstatus.NewDeadlock(d)
		deadlocks[i].Possible = i >= len(found.Confirmed)
	}
	if o.format == jsonFormat {
		return o.printJSON(deadlocks)
	}
	_, err := fmt.Fprint(o.stdout, lockstatus.DescribeDeadlocks(deadlocks, len(deadlocks)))
	return err
}

// explainNoDeadlocks comments on an empty result.
func (o *options) explainNoDeadlocks(names []string, found inspect.Findings) {
	for _, name := range names {
		if hint := lockstatus.PatternHint(name); hint != nil {
			o.warn("%v", hint)
		}
	}
	switch {
	case found.NoClientInfo:
		fmt.Fprintln(o.stderr, "no deadlocks found, but no client info either: if locks have been held for long, check the names and --prefix")
	case o.format == textFormat && len(found.Unconfirmed) == 0:
		fmt.Fprintln(o.stderr, "no deadlocks found")
	}
}
