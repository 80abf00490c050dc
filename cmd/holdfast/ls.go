package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

func lsCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [PATTERN]", Aliases: []string{"list"},
		Short: "List held locks, longest held first",
		Long: `List held locks, longest held first. The list includes semaphores and latches in
use, all rate limiters, and free fair locks that are reserved for a waiter. On a
server with over 5,000 pub/sub channels, it omits semaphores and latches that
have only waiters.

PATTERN is a Redis pattern, such as 'lock:*'. Keys are scanned incrementally.
--kind selects by the KIND column, in which fenced locks, and fair locks without
waiters, are "plain".

  KIND     lock type; ends with "?" if the key may not be a lock (no lease)
  HELD     time held; "-" for up to 10 seconds or so, and for Redisson
  WAITERS  waiting clients; for a fair lock, the callers in its queue
  LEASE    time until the lock or reservation expires unless it is renewed

"holdfast show --help" describes the fields of --json.`,
		Example: `  holdfast ls
  holdfast ls --kind plain,fair,rw
  holdfast ls 'lock:orders:*' -o json | jq -r '.[].name'`,
		Args: optionalPattern, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.kinds.validate(); err != nil {
				return err
			}
			if caveat := o.kinds.caveat(); caveat != "" {
				o.warn("%s", caveat)
			}
			pattern := patternOf(args)
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				statuses, partial := conn.listLocks(ctx, pattern)
				err := inspect.IgnorePartial(partial)
				if c, ok := lockstatus.ParseComposite(pattern); ok && err == nil && len(statuses) == 0 {
					o.warn("%s", c.Hint())
				}
				switch {
				case err != nil:
				case o.format == jsonFormat:
					err = o.printJSON(lockstatus.WithJSONNames(statuses))
				default:
					err = lockstatus.WriteTable(o.stdout, statuses)
					if len(statuses) == 0 && partial == nil {
						o.explainEmptyList(pattern)
					}
				}
				return cmp.Or(err, partial)
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	o.addOutputFlags(cmd)
	o.kinds.register(cmd)
	return cmd
}

// listLocks returns the locks in use that match a pattern and --kind, longest held first.
// With an inspect.PartialError, the list is incomplete.
func (conn *redisConn) listLocks(ctx context.Context, pattern string) ([]lockstatus.Status, error) {
	locks, partial := conn.reader.List(ctx, pattern)
	if err := inspect.IgnorePartial(partial); err != nil {
		return nil, err
	}
	if partial != nil {
		partial = fmt.Errorf("the list is incomplete: %w", partial)
	}
	statuses, err := conn.readStatuses(ctx, conn.kinds.apply(locks), false)
	slices.SortFunc(statuses, lockstatus.ByAge)
	return statuses, cmp.Or(err, partial)
}

// explainEmptyList comments on a pattern without wildcards that has matched nothing.
func (o *options) explainEmptyList(pattern string) {
	if strings.ContainsAny(pattern, "*?[") || lockstatus.LooksComposite(pattern) {
		return
	}
	example := "*orders*"
	if inspect.Name(pattern) == pattern && !strings.ContainsAny(pattern, `'\`) {
		example = "*" + pattern + "*"
	}
	subject := "lock in use"
	if len(o.kinds) > 0 {
		subject = "lock of this kind"
	}
	fmt.Fprintf(o.stderr, "no %s is named %s; to match part of a name, use a pattern such as '%s'\n",
		subject, inspect.Quoted(pattern), example)
}
