package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

func checkCommand(o *options) *cobra.Command {
	var kind string
	var failover failoverFlags
	cmd := &cobra.Command{
		Use: "check", Short: "Check a Redis server's version, configuration and permissions",
		Long: `Check a Redis server's version, role and eviction policy, and the ACL
permissions that this user needs for a lock type. Prints one problem per line.
Warns if the policy can evict locks, if the address leads to several servers, if
the sentinels or the cluster know a replica that is not replicating, or if the
failover grace period is inactive or in progress.

With --recovery-delay or --replica-acks, it also verifies what they require, and
starts the delay that follows first use. Pass the same values and --prefix as
your clients. Without them, it recommends values for the replicas that it finds.
Behind Sentinel or on a cluster, it also recommends a lease that survives a
failover. If it cannot read down-after-milliseconds or cluster-node-timeout, it
reports that and assumes Redis's default.

Exits with 1 if there is a problem. Warnings go to stderr, and do not count.`,
		Example: `  holdfast check --kind fair
  holdfast check --recovery-delay 30s --replica-acks 1`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := failover.validate(); err != nil {
				return cli.UsageError(err)
			}
			lease := min(defaultLease, cmp.Or(failover.recoveryDelay, defaultLease))
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				warnings := &checkWarnings{options: o}
				client, err := conn.newClient(append(failover.clientOptions(lease), holdfast.WithLogger(slog.New(warnings)))...)
				if err != nil {
					return cli.UsageError(err)
				}
				defer client.Close()
				if err := registerKind(client, kind); err != nil {
					return err
				}
				err = client.Check(ctx)
				for _, text := range findBrokenReplicas(ctx, conn) {
					warnings.add(text)
				}
				if err == nil {
					fmt.Fprintln(o.stderr, warnings.summary())
					if warnings.lacksGrace() {
						failover.grace = 0
					}
					printAdvice(ctx, conn, failover, lease)
				}
				var findings holdfast.Findings
				if !errors.As(err, &findings) {
					return err
				}
				for _, f := range findings {
					fmt.Fprintf(o.stdout, "%s: %s\n", f.Kind, checkText(f.Err))
				}
				return cli.Exit(cli.ExitFailure, nil)
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	addKindFlag(cmd, &kind, checkKinds)
	failover.register(cmd,
		"the clients' grace period, which check starts if it is the first to notice a failover; 0 is off",
		"verify that clients can use this recovery delay, and start it",
		"verify that `N` replicas of every master acknowledge writes")
	return cmd
}

// printAdvice recommends settings for clients that have this lease and these flags.
func printAdvice(ctx context.Context, conn *redisConn, flags failoverFlags, lease time.Duration) {
	var replicas topology
	hasNeither := flags.recoveryDelay == 0 && flags.replicaAcks == 0
	if hasNeither {
		replicas = readTopology(ctx, conn.rdb) // first, so that it gets all of --timeout
	}
	timeout := readFailureTimeout(ctx, conn)
	lease = max(lease, timeout.minLease())
	if hasNeither {
		fmt.Fprint(conn.stderr, "\n", replicas.advice(lease, flags.grace))
	}
	if len(timeout.ms) > 0 {
		fmt.Fprint(conn.stderr, "\n", timeout.advice(lease, flags.recoveryDelay))
	} else if replicas.majorityAcks() > 0 {
		fmt.Fprint(conn.stderr, "\nCannot read the failover time without Sentinel or a cluster. A hold survives\n"+
			"only an outage of less than two thirds of its lease; see\n"+leaseGuide+".\n")
	}
}

// checkKinds are the lock types whose ACL permissions check can verify.
var checkKinds = append(slices.Clone(lockKinds),
	rwKind, semaphoreKind, string(inspect.Permits), string(inspect.Latch), string(inspect.RateLimiter))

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
	case string(inspect.RateLimiter):
		client.RateLimiter(name, 1, time.Second)
	default:
		if _, err := newLockOfKind(client, kind, name); err != nil {
			return cli.UsageError(unknownKind(kind, checkKinds))
		}
	}
	return nil
}
