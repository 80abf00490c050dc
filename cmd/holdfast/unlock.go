package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/keys"
)

func unlockCommand(o *options) *cobra.Command {
	var owner string
	var yes, whoever bool
	cmd := &cobra.Command{
		Use: "unlock NAME", Short: "Release a lock from its current owner",
		SuggestFor: []string{"release", "free", "delete"},
		Long: `Release a lock from its current owner, wake its waiters and notify the holder.
If the owner changes in the meantime, nothing is released.

Without --owner or --yes, it shows the holder and asks for confirmation.
--whoever skips the owner check. It never deletes a key that stores other data.
A read/write lock with several readers needs --owner to release one reader
or --whoever to release all.

It releases one key on one server. For a quorum lock, repeat it on every server
without a pause, because the holder restores missing members; see
docs/cli.md#release-a-quorum-lock.
Semaphores, latches and rate limiters are not supported.

Exits with 3 if the lock is free, and with 4 if another owner holds it.`,
		Example: `  holdfast unlock lock:orders:42
  holdfast unlock lock:orders:42 --owner billing-7-4711:2128685551329806`,
		Args: exactlyOneName, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if whoever && owner != "" {
				return cli.UsageError(errors.New("--owner and --whoever are mutually exclusive"))
			}
			if len(owner) > keys.MaxName {
				return cli.UsageError(fmt.Errorf("--owner is %d bytes long, the maximum is %d", len(owner), keys.MaxName))
			}
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				names, err := conn.resolveNames(ctx, args, owner == "")
				if err != nil {
					return err
				}
				if err := conn.checkPrefix(ctx, names); err != nil {
					return err
				}
				statuses, err := conn.readLocks(ctx, names[0])
				if err != nil {
					return err
				}
				seen := statuses[0]
				if err := seen.CheckNotAClient(owner); err != nil {
					return err
				}
				s := seen
				if owner != "" && len(s.Holders) > 0 {
					if s = seen.HeldBy(owner); len(s.Holders) == 0 {
						return cli.Exit(cli.ExitOtherOwner, fmt.Errorf("%s is held by %s",
							inspect.Quoted(s.Name), inspect.Text(seen.Holders[0].Owner)))
					}
				}
				if err := s.CheckReleasable(whoever); err != nil {
					return err
				}
				if owner == "" && !yes {
					if err := confirm(ctx, o.stderr, s); err != nil {
						return err
					}
				} else {
					fmt.Fprint(o.stderr, s.Holders[0].SameOwnerWarning())
				}
				if err := conn.release(ctx, s, whoever); err != nil {
					return err
				}
				fmt.Fprintln(o.stderr, conn.releaseSummary(ctx, seen, s))
				return nil
			})
		},
	}
	o.addCommonFlags(cmd, "fail if the command takes longer than this")
	o.explainsFree = true
	o.addEscapedFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&owner, "owner", "", "release the lock only if `OWNER` still holds it (see \"holdfast show\")")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	f.BoolVarP(&yes, "force", "f", false, "same as --yes")
	f.BoolVar(&whoever, "whoever", false, "release the lock regardless of its owner")
	return cmd
}

// releaseSummary describes the result of a release. before is the lock as it was read,
// and ended has the holds that were selected for release.
func (conn *redisConn) releaseSummary(ctx context.Context, before, ended lockstatus.Status) string {
	name, h := inspect.Name(before.Name), ended.Holders[0]
	if len(before.Holders)+before.Omitted > len(ended.Holders) {
		locks, err := conn.reader.Locks(ctx, before.Name)
		if err != nil {
			return fmt.Sprintf("%s: released the hold of %s", name, inspect.Text(h.Owner))
		}
		if others := len(locks[0].Holders) + locks[0].Omitted; others > 0 {
			role := "other reader"
			if slices.ContainsFunc(locks[0].Holders, func(h inspect.Holder) bool { return h.Writes }) {
				role = "other holder"
			}
			return fmt.Sprintf("%s: released the hold of %s; still held by %s",
				name, inspect.Text(h.Owner), cli.Plural(others, role))
		}
	}
	return fmt.Sprintf("%s was released (holder: %s)", name, h.Client)
}

const confirmQuestion = "Release the lock? Its holder may still be working."

// confirm shows the holder and asks the user for confirmation.
func confirm(ctx context.Context, out io.Writer, s lockstatus.Status) error {
	if !terminal.IsTerminal(os.Stdin) {
		return cli.UsageError(errors.New("cannot ask for confirmation: stdin is not a terminal; use --yes or --owner"))
	}
	fmt.Fprint(out, s.Detail(), s.Holders[0].SameOwnerWarning(), confirmQuestion+" [y/N] ")
	answers := make(chan string, 1)
	go func() { // a read from stdin cannot be canceled; it ends with the process
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		answers <- line
	}()
	select {
	case answer := <-answers:
		if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
			return nil
		}
		return errors.New("canceled; nothing was released")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// release force-unlocks the lock if the owner in s still holds it, or unconditionally if
// whoever is set.
func (conn *redisConn) release(ctx context.Context, s lockstatus.Status, whoever bool) error {
	client, err := conn.newClient()
	if err != nil {
		return err
	}
	defer client.Close()
	channels := conn.reader.ForceUnlockChannels(ctx, s.Name)
	released := false
	// If an owner holds both sides of a read/write lock, its read hold is released first,
	// so that no other reader can enter in between. With whoever, the write side goes
	// first, because a forced release of the read side is refused while there is a
	// writer.
	for _, write := range []bool{whoever, !whoever} {
		i := slices.IndexFunc(s.Holders, func(h lockstatus.Holder) bool { return h.Writes == write })
		if i < 0 {
			continue
		}
		var ended bool
		if lock := newLock(client, s, write); whoever {
			ended, err = lock.ForceUnlock(ctx)
		} else {
			ended, err = holdfast.ForceUnlockOwner(ctx, lock, s.Holders[i].HashField())
		}
		if ended {
			conn.notifyHolders(ctx, channels, s.Name)
		}
		if released = released || ended; err != nil {
			return err
		}
	}
	if released {
		return nil
	}
	if locks, err := conn.reader.Locks(ctx, s.Name); err == nil && len(locks[0].Holders) == 0 {
		return cli.Exit(cli.ExitFree, fmt.Errorf("%s is already free", inspect.Quoted(s.Name)))
	}
	return cli.Exit(cli.ExitOtherOwner, fmt.Errorf("%s no longer holds %s; nothing was released",
		inspect.Text(s.Holders[0].Owner), inspect.Quoted(s.Name)))
}

// notifyHolders publishes a forced release on these channels. The library notifies only
// holders with our prefix, but a name as ls prints it may include the holder's. Errors are
// ignored, because the holder also detects the loss with its next renewal.
func (conn *redisConn) notifyHolders(ctx context.Context, channels []string, name string) {
	_, cluster := conn.rdb.(*redis.ClusterClient)
	_, _ = conn.rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
		for _, channel := range channels {
			if p.Publish(ctx, channel, conn.prefix+name); cluster {
				p.SPublish(ctx, channel, conn.prefix+name)
			}
		}
		return nil
	})
}

// newLock returns a lock of the matching type, or one side of a read/write lock. The type
// determines how waiters are notified, so the wrong one would not wake them.
func newLock(client *holdfast.Client, s lockstatus.Status, write bool) holdfast.Lock {
	switch {
	case s.Kind == inspect.Fair:
		return client.FairLock(s.Name)
	case s.Kind == inspect.ReadWrite && write:
		return client.ReadWriteLock(s.Name).WriteLock()
	case s.Kind == inspect.ReadWrite:
		return client.ReadWriteLock(s.Name).ReadLock()
	}
	return client.RLock(s.Name)
}
