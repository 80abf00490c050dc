package lockstatus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// HeldBy returns the status with only one owner's holds; a writer may also have a read
// hold. If some readers were omitted, an unlisted owner is assumed to be among them.
func (s Status) HeldBy(owner string) Status {
	all := s.Holders
	s.Holders = nil
	if i := slices.IndexFunc(all, func(h Holder) bool { return h.Owner == owner || h.HashField() == owner }); i >= 0 {
		s.Holders = slices.DeleteFunc(slices.Clone(all), func(h Holder) bool { return h.Owner != all[i].Owner })
	} else if s.Omitted > 0 {
		s.Holders = []Holder{{Owner: owner, Count: 1, Client: newClientInfo(waitgraph.ClientOf(owner), inspect.Client{})}}
	}
	s.Omitted = 0
	return s
}

// CheckNotAClient returns an error if owner is a holder's client, as ls prints it. A client
// cannot replace its owner, because it does not distinguish one hold from the next.
func (s Status) CheckNotAClient(owner string) error {
	for _, h := range s.Holders {
		if owner != "" && owner != h.Owner && (owner == h.Client.ID || owner == h.Client.String()) {
			return cli.Exit(cli.ExitOtherOwner, fmt.Errorf(
				"%s is a client, not an owner, so nothing was released; to release its current hold of %s, use --owner %s",
				inspect.Quoted(owner), inspect.Quoted(s.Name), inspect.Text(h.Owner)))
		}
	}
	return nil
}

// CheckReleasable returns the reason why unlock must not release the lock, or nil.
func (s Status) CheckReleasable(whoever bool) error {
	switch {
	case s.NotALockError() != nil:
		return s.NotALockError()
	case len(s.Holders) == 0:
		return s.freeError()
	case len(s.HeldBy(s.Holders[0].Owner).Holders) < len(s.Holders)+s.Omitted && !whoever:
		return cli.UsageError(fmt.Errorf(
			`%s has %d holders; release one with --owner (see "holdfast show") or all with --whoever`,
			inspect.Quoted(s.Name), len(s.Holders)+s.Omitted))
	case s.isUnverified() && !whoever:
		return fmt.Errorf(
			"%s may not be a lock: it has no lease and its client is unknown; use --whoever to release it if it is one",
			inspect.Quoted(s.Name))
	}
	return nil
}

// NotALockError returns an error if the key holds something that unlock and wait do not
// support, and nil otherwise.
func (s Status) NotALockError() error {
	if s.PartOf != "" {
		return fmt.Errorf("%s is not a lock: it %s", inspect.Quoted(s.Name), PartOfLimiter(s.PartOf))
	}
	switch s.Kind {
	case inspect.RateLimiter:
		return fmt.Errorf("%s is a rate limiter, not a lock; its permits return after its interval", inspect.Quoted(s.Name))
	case inspect.Other, inspect.Number:
		return fmt.Errorf("%s is not a lock: its key holds something else", inspect.Quoted(s.Name))
	case inspect.Semaphore, inspect.Permits:
		return fmt.Errorf("%s is a semaphore, not a lock; its permits return when they are released or expire", inspect.Quoted(s.Name))
	case inspect.Latch:
		return fmt.Errorf("%s is a latch, not a lock; it opens when its count reaches zero", inspect.Quoted(s.Name))
	}
	return nil
}

// freeError returns the error for a command that needs a held lock but found it free.
func (s Status) freeError() error {
	if err := PatternHint(s.Name); err != nil {
		return cli.Exit(cli.ExitFree, err)
	}
	if s.reservedFor() != nil {
		return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free, but %s", inspect.Quoted(s.Name), reservedText))
	}
	if LooksComposite(s.Name) {
		return cli.Exit(cli.ExitFree, fmt.Errorf("%s has no key; nothing was released", inspect.Quoted(s.Name)))
	}
	return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free", inspect.Quoted(s.Name)))
}

// PatternHint returns advice if the name looks like a pattern, and nil otherwise.
func PatternHint(name string) error {
	if strings.ContainsAny(name, "*?[") {
		return fmt.Errorf(`%s is treated as a name; to match a pattern, use "holdfast ls"`, inspect.Quoted(name))
	}
	return nil
}

// HashField returns the owner as it is stored in the lock's hash.
func (h Holder) HashField() string {
	if h.Writes {
		return h.Owner + ":write"
	}
	return h.Owner
}

// SameOwnerWarning returns a warning if a later hold could have the same owner, in which
// case the owner check cannot protect it.
func (h Holder) SameOwnerWarning() string {
	switch {
	case h.Client.Redisson:
		return "Warning: a Java thread always uses the same owner. If it has just unlocked and\n" +
			"locked again, its new hold is released.\n"
	case h.localWaiters > 0:
		return "Warning: other callers in that process are waiting. If the lock has just been\n" +
			"handed off to one of them, that caller loses it.\n"
	}
	return ""
}
