package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

func checkCommand(o *options) *cobra.Command {
	var kind string
	cmd := &cobra.Command{
		Use: "check", Short: "Check a Redis server's version, configuration and permissions",
		Long: `Check a Redis server's version, role and eviction policy, and the ACL
permissions that this user needs for a lock type. Prints one problem per line.

Exits with 1 if there is a problem.`,
		Example: "  holdfast check --kind fair",
		Args:    cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				client, err := conn.newClient()
				if err != nil {
					return err
				}
				defer client.Close()
				if err := registerKind(client, kind); err != nil {
					return err
				}
				err = client.Check(ctx)
				var findings holdfast.Findings
				if !errors.As(err, &findings) {
					if err == nil {
						fmt.Fprintln(o.stderr, "no problems found")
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
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	addKindFlag(cmd, &kind, checkKinds)
	return cmd
}

// checkKinds are the lock types whose ACL permissions check can verify.
var checkKinds = append(slices.Clone(lockKinds),
	rwKind, semaphoreKind, string(inspect.Permits), string(inspect.Latch))

// registerKind creates a lock of this kind, because Client.Check verifies the ACL
// permissions of the lock types that a client has created. It does not contact Redis.
func registerKind(client *holdfast.Client, kind string) error {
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
		if _, err := newLockOfKind(client, kind, name); err != nil {
			return cli.UsageError(unknownKind(kind, checkKinds))
		}
	}
	return nil
}
