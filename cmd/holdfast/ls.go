package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/internal/inspect"
)

func lsCommand(o *operator) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PATTERN]", Aliases: []string{"list"},
		Short: "List the locks that are held, the longest held first",
		Long: `List the locks that are held, the longest held first. It also lists semaphores
and latches in use, and free fair locks that are reserved for a waiter.

PATTERN is a Redis pattern, such as 'lock:*'. Keys are scanned incrementally.

  KIND     ends with "?" if the key looks like a lock but has no lease
  HELD     "-" during the first seconds, and for Redisson clients
  WAITERS  waiting clients; for a fair lock, the callers in its queue
  LEASE    time until the lock or reservation expires unless it is renewed`,
		Example: "  holdfast ls\n  holdfast ls 'lock:orders:*' -o json | jq -r '.[].name'",
		Args:    optionalPattern, ValidArgsFunction: o.names,
		RunE: func(cmd *cobra.Command, args []string) error {
			pattern := patternOf(args)
			return o.ask(cmd.Context(), func(ctx context.Context, d *desk) error {
				sights, gap := d.list(ctx, pattern)
				err := inspect.IgnorePartial(gap)
				switch {
				case err != nil:
				case o.format == inJSON:
					err = o.printJSON(withJSONNames(sights))
				default:
					err = table(o.stdout, sights)
				}
				return cmp.Or(err, gap)
			})
		},
	}
	o.flags(cmd, "give up after this long")
	o.output(cmd)
	return cmd
}

// list finds the locks that are held and match a pattern, the longest held first. With an inspect.Gap some are missing.
func (d *desk) list(ctx context.Context, pattern string) ([]sight, error) {
	locks, gap := d.reader.List(ctx, pattern)
	if err := inspect.IgnorePartial(gap); err != nil {
		return nil, err
	}
	if gap != nil {
		gap = fmt.Errorf("locks are missing: %w", gap)
	}
	sights, err := d.sights(ctx, locks, false)
	slices.SortFunc(sights, byAge)
	return sights, cmp.Or(err, gap)
}

func table(out io.Writer, sights []sight) error {
	whole := bufio.NewWriter(out) // a tabwriter writes each cell by itself
	t := tabwriter.NewWriter(whole, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, strings.Join(columns, "\t"))
	for _, s := range sights {
		fmt.Fprintln(t, strings.Join(s.row(), "\t"))
	}
	_ = t.Flush() // the buffer keeps its error
	return whole.Flush()
}
