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

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

func unlockCommand(o *operator) *cobra.Command {
	var owner string
	var yes, whoever bool
	cmd := &cobra.Command{
		Use: "unlock NAME", Short: "Release a lock from its current owner",
		SuggestFor: []string{"release", "free", "delete"},
		Long: `Release a lock from its current owner, wake its waiters and notify the holder.
If the owner changes in the meantime, nothing is released.

Without --owner or --yes, it shows the holder and asks for confirmation.
--whoever skips the owner check, and also deletes a key that only looks like a
lock. A read/write lock with several readers needs --owner to release one reader
or --whoever to release all.

Exits with 3 if the lock is free, and with 4 if another owner holds it.`,
		Example: "  holdfast unlock lock:orders:42\n  holdfast unlock lock:orders:42 --owner billing-7-4711:2128685551329806",
		Args:    exactlyOneName, ValidArgsFunction: o.names,
		RunE: func(cmd *cobra.Command, args []string) error {
			if whoever && owner != "" {
				return cli.UsageError(errors.New("--owner and --whoever exclude each other"))
			}
			return o.ask(cmd.Context(), func(ctx context.Context, d *desk) error {
				names, err := d.resolveNames(ctx, args, owner == "")
				if err != nil {
					return err
				}
				sights, err := d.show(ctx, names[0])
				if err != nil {
					return err
				}
				seen := sights[0]
				s := seen
				if owner != "" && len(s.Holders) > 0 {
					if s = seen.of(owner); len(s.Holders) == 0 {
						return cli.Exit(cli.ExitOtherOwner, fmt.Errorf("%s is held by %s", inspect.Quoted(s.Name), inspect.Text(seen.Holders[0].Owner)))
					}
				}
				if err := s.cannotBeFreed(whoever); err != nil {
					return err
				}
				if owner == "" && !yes {
					if err := confirm(ctx, o.stderr, s); err != nil {
						return err
					}
				} else {
					fmt.Fprint(o.stderr, s.Holders[0].cannotTell())
				}
				if err := d.free(ctx, s, whoever); err != nil {
					return err
				}
				fmt.Fprintln(o.stderr, d.whatIsLeft(ctx, seen, s))
				return nil
			})
		},
	}
	o.flags(cmd, "give up after this long")
	o.escapedFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&owner, "owner", "", "free it only if this `OWNER` still has it, as \"holdfast show\" tells it")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	f.BoolVarP(&yes, "force", "f", false, "same as --yes")
	f.BoolVar(&whoever, "whoever", false, "free it whoever has it")
	return cmd
}

// of is the lock with the holds of one owner alone: who writes may read too. One reader of thousands may be none of those that were seen.
func (s sight) of(owner string) sight {
	all := s.Holders
	s.Holders = nil
	if i := slices.IndexFunc(all, func(h holder) bool { return h.Owner == owner || h.owner() == owner }); i >= 0 {
		s.Holders = slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return h.Owner != all[i].Owner })
	} else if s.More > 0 {
		s.Holders = []holder{{Owner: owner, Count: 1, Client: infoOf(inspect.ClientOf(owner), inspect.Client{})}}
	}
	s.More = 0
	return s
}

// whatIsLeft says what has come of it once the holds of one of the lock's owners, or all, were ended.
func (d *desk) whatIsLeft(ctx context.Context, seen, ended sight) string {
	name, h := inspect.Text(seen.Name), ended.Holders[0]
	if len(seen.Holders)+seen.More > len(ended.Holders) {
		locks, err := d.reader.Locks(ctx, seen.Name)
		if err != nil {
			return fmt.Sprintf("%s: %s's hold was ended", name, inspect.Text(h.Owner))
		}
		if others := len(locks[0].Holders) + locks[0].Omitted; others > 0 {
			role, have := "other reader", "have"
			if slices.ContainsFunc(locks[0].Holders, func(h inspect.Holder) bool { return h.Writes }) {
				role = "other holder"
			}
			if others == 1 {
				have = "has"
			}
			return fmt.Sprintf("%s: %s's hold was ended, %s still %s it", name, inspect.Text(h.Owner), cli.Plural(others, role), have)
		}
	}
	return fmt.Sprintf("%s was freed; %s had it", name, h.Client)
}

// cannotBeFreed says why, if so.
func (s sight) cannotBeFreed(whoever bool) error {
	switch {
	case s.isNoLock() != nil:
		return s.isNoLock()
	case len(s.Holders) == 0:
		return s.free()
	case len(s.of(s.Holders[0].Owner).Holders) < len(s.Holders)+s.More && !whoever:
		return cli.UsageError(fmt.Errorf("%s has %d holders: name the --owner of one, as \"holdfast show\" tells it, or free them all with --whoever", inspect.Quoted(s.Name), len(s.Holders)+s.More))
	case s.isDoubtful() && !whoever:
		return fmt.Errorf("%s only looks like a lock: it has no lease, and no client that is known. If it is one, --whoever frees it", inspect.Quoted(s.Name))
	}
	return nil
}

const freeIt = "Free it? Its holder may still be at work."

// confirm shows who has the lock and asks a person.
func confirm(ctx context.Context, out io.Writer, s sight) error {
	if !terminal.IsTerminal(os.Stdin) {
		return cli.UsageError(errors.New("nobody can be asked here: name the --owner, or say --yes"))
	}
	fmt.Fprint(out, s.detail(), s.Holders[0].cannotTell(), freeIt+" [y/N] ")
	answers := make(chan string, 1)
	go func() { // ends with the process at the latest
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		answers <- line
	}()
	select {
	case answer := <-answers:
		if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
			return nil
		}
		return errors.New("nothing was freed")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// free takes a lock from the owner that was seen, or from whoever has it.
func (d *desk) free(ctx context.Context, s sight, whoever bool) error {
	client, err := d.client()
	if err != nil {
		return err
	}
	defer client.Close()
	freed := false
	// Of an owner who reads and writes the read ends first, so that nobody else can read in between. Without an owner that would be refused.
	for _, write := range []bool{whoever, !whoever} {
		i := slices.IndexFunc(s.Holders, func(h holder) bool { return h.Writes == write })
		if i < 0 {
			continue
		}
		var ended bool
		if lock := s.lock(client, write); whoever {
			ended, err = lock.ForceUnlock(ctx)
		} else {
			ended, err = holdfast.ForceUnlockOwner(ctx, lock, s.Holders[i].owner())
		}
		if freed = freed || ended; err != nil {
			return err
		}
	}
	if freed {
		return nil
	}
	if locks, err := d.reader.Locks(ctx, s.Name); err == nil && len(locks[0].Holders) == 0 {
		return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free by now", inspect.Quoted(s.Name)))
	}
	return cli.Exit(cli.ExitOtherOwner, fmt.Errorf("%s does not have %s any more; nothing was freed", inspect.Text(s.Holders[0].Owner), inspect.Quoted(s.Name)))
}

// lock is the lock of its kind, or one side of it. Those who wait for another one would not be woken.
func (s sight) lock(client *holdfast.Client, write bool) holdfast.Lock {
	switch {
	case s.kind() == inspect.Fair:
		return client.FairLock(s.Name)
	case s.kind() == inspect.ReadWrite && write:
		return client.ReadWriteLock(s.Name).WriteLock()
	case s.kind() == inspect.ReadWrite:
		return client.ReadWriteLock(s.Name).ReadLock()
	}
	return client.RLock(s.Name)
}

// owner is what Redis calls it.
func (h holder) owner() string {
	if h.Writes {
		return h.Owner + ":write"
	}
	return h.Owner
}

// cannotTell says what an owner's text does not tell apart, where that may matter.
func (h holder) cannotTell() string {
	switch {
	case h.Client.Redisson:
		return "A thread of Java has the same owner each time. If it lets go and locks again just now, it loses that lock.\n"
	case h.callers > 0:
		return "More calls of that process wait for this lock. If it is handed on to one of them just now, that one loses it.\n"
	}
	return ""
}

// isDoubtful tells whether something only looks like a lock: who locks has a lease, unless another program wrote the key.
func (s sight) isDoubtful() bool {
	return !s.kind().Counter() && len(s.Holders) > 0 && s.LeaseMS == nil && !s.Holders[0].Client.Redisson && s.Holders[0].Client.Host == ""
}
