package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

func checkCommand(o *operator) *cobra.Command {
	var kind string
	cmd := &cobra.Command{
		Use: "check", Short: "Check a Redis server's version, configuration and permissions",
		Long: `Check a Redis server's version, role and eviction policy, and the ACL
permissions of this user. Prints one problem per line.

Exits with 1 if there is a problem.`,
		Example: "  holdfast check --kind fair",
		Args:    cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.ask(cmd.Context(), func(ctx context.Context, d *desk) error {
				client, err := d.client()
				if err != nil {
					return err
				}
				defer client.Close()
				if err := uses(client, kind); err != nil {
					return err
				}
				err = client.Check(ctx)
				var findings holdfast.Findings
				if !errors.As(err, &findings) {
					if err == nil {
						fmt.Fprintln(o.stderr, "no problems")
					}
					return err
				}
				for _, f := range findings {
					fmt.Fprintf(o.stdout, "%s: %s\n", f.Kind, inspect.Text(f.Err.Error()))
				}
				return cli.Exit(cli.ExitFailure, nil)
			})
		},
	}
	o.flags(cmd, "give up after this long")
	kindFlag(cmd, &kind, append(slices.Clone(lockKinds), otherKinds...))
	return cmd
}

// otherKinds have rights of their own, which check looks for.
var otherKinds = []string{rwKind, semaphoreKind, string(inspect.Permits), string(inspect.Latch)}

// uses has Check look for the rights of a kind. It sends nothing.
func uses(client *holdfast.Client, kind string) error {
	const name = "holdfast-check"
	switch kind {
	case rwKind:
		client.ReadWriteLock(name)
	case semaphoreKind:
		client.Semaphore(name)
	case string(inspect.Permits):
		client.PermitSemaphore(name)
	case string(inspect.Latch):
		client.CountDownLatch(name)
	default:
		if _, err := lockOf(client, kind, name); err != nil {
			return cli.UsageError(fmt.Errorf("--kind is one of %s, got %q", strings.Join(append(slices.Clone(lockKinds), otherKinds...), ", "), kind))
		}
	}
	return nil
}
