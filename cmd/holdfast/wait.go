package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/script"
)

func waitCommand(o *operator) *cobra.Command {
	cmd := &cobra.Command{
		Use: "wait NAME", Short: "Wait until a lock is free, without taking it",
		Long: `Wait until a lock is free, without acquiring it. Another client may acquire it
immediately afterwards; to work under the lock, use "holdfast run".

Exits with 75 if --timeout expires.`,
		Example: "  holdfast wait migration --timeout 10m",
		Args:    exactlyOneName, ValidArgsFunction: o.names,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.ask(cmd.Context(), func(ctx context.Context, d *desk) error {
				names, err := d.resolveNames(ctx, args, false)
				if err != nil {
					return err
				}
				err = d.awaitFree(ctx, names[0])
				if errors.Is(err, context.DeadlineExceeded) && o.timeout > 0 {
					return cli.Exit(cli.ExitBusy, fmt.Errorf("%s is still held after %v", inspect.Quoted(args[0]), o.timeout))
				}
				return err
			})
		},
	}
	o.flags(cmd, "wait no longer than this")
	o.escapedFlag(cmd)
	return cmd
}

// awaitFree looks again and again, also while Redis does not answer.
func (d *desk) awaitFree(ctx context.Context, name string) error {
	const soon, late = 50 * time.Millisecond, time.Second
	var said error // the last time
	answered := false
	for pause := soon; ; pause = min(2*pause, late) {
		locks, err := d.reader.Locks(ctx, name)
		answered = answered || err == nil
		switch {
		case ctx.Err() != nil && (said != nil || !answered):
			return cli.Exit(cli.ExitUnavailable, fmt.Errorf("no answer from Redis any more: %w", cmp.Or(said, err)))
		case ctx.Err() != nil:
			return ctx.Err()
		case script.ClassOf(err) == script.Refused: // for good; any other error may pass
			return err
		case err == nil && locks[0].Kind == inspect.Other:
			_ = d.reader.Count(ctx, locks) // otherwise it is something else
			return sight{Name: name, Kind: string(locks[0].Kind)}.isNoLock()
		case err == nil && len(locks[0].Holders) == 0:
			if mistake := (sight{Name: name}).isNoPattern(); mistake != nil && pause == soon {
				d.warn("%v", mistake)
			}
			return nil
		}
		said = err
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done(): // the next look says what is known
			timer.Stop()
		}
	}
}
