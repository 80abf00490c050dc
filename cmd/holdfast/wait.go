package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/script"
)

func waitCommand(o *options) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "wait NAME", Short: "Wait until a lock is free, without acquiring it",
		Long: `Wait until a lock is free, without acquiring it. Another client may acquire it
immediately afterwards; to work under the lock, use "holdfast run". Semaphores,
latches and rate limiters are not supported.

Exits with 75 if --wait or --timeout expires.`,
		Example: "  holdfast wait lock:migration --wait 10m",
		Args:    exactlyOneName, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			hasWait := cmd.Flags().Changed("wait")
			if hasWait && cmd.Flags().Changed("timeout") {
				return cli.UsageError(errors.New("--wait and --timeout are mutually exclusive"))
			}
			o.timeout = cmp.Or(wait, o.timeout)
			once := hasWait && wait == 0
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				names, err := conn.resolveNames(ctx, args, false)
				if err != nil {
					return err
				}
				if err := conn.checkPrefix(ctx, names); err != nil {
					return err
				}
				err = conn.awaitFree(ctx, names[0], once)
				if errors.Is(err, context.DeadlineExceeded) && o.timeout > 0 {
					return cli.Exit(cli.ExitBusy, fmt.Errorf("%s is still held after %v", inspect.Quoted(args[0]), o.timeout))
				}
				return err
			})
		},
	}
	o.addCommonFlags(cmd, "same as --wait, except that 0 means no limit")
	durationFlag(cmd.Flags(), &wait, "wait", 0, "maximum time to wait; 0 checks once (default: no limit)")
	o.addEscapedFlag(cmd)
	return cmd
}

// awaitFree polls until the lock is free. It keeps polling while Redis is unavailable.
// If once is set, it polls only once.
func (conn *redisConn) awaitFree(ctx context.Context, name string, once bool) error {
	const minPause, maxPause = 50 * time.Millisecond, time.Second
	var lastErr error // from the previous poll
	replied := false
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		locks, err := conn.reader.Locks(ctx, name)
		replied = replied || err == nil
		switch {
		case ctx.Err() != nil && (lastErr != nil || !replied):
			return cli.Exit(cli.ExitUnavailable, fmt.Errorf("no reply from Redis: %w", cmp.Or(lastErr, err)))
		case ctx.Err() != nil:
			return ctx.Err()
		case script.ClassOf(err) == script.Refused: // permanent; any other error may be temporary
			return err
		case err == nil && locks[0].Kind == inspect.Other:
			_ = conn.reader.Count(ctx, locks) // only to name the kind in the error
			return lockstatus.Status{Name: name, Kind: locks[0].Kind, PartOf: locks[0].PartOf}.NotALockError()
		case err == nil && len(locks[0].Holders) == 0:
			if hint := lockstatus.PatternHint(name); hint != nil && pause == minPause {
				conn.warn("%v", hint)
			}
			return nil
		case once:
			return cmp.Or(err, cli.Exit(cli.ExitBusy, fmt.Errorf("%s is held", inspect.Quoted(name))))
		}
		lastErr = err
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done(): // the next iteration chooses the error
			timer.Stop()
		}
	}
}
