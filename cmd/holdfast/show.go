package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

func showCommand(o *operator) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show NAME...", Short: "Show who holds a lock, since when, and who waits",
		SuggestFor: []string{"status", "get", "info", "inspect", "describe"},
		Long: `Show a lock's holders and waiters, a semaphore's free permits, or the count of
a latch.

A client reports its host and process after it has held or waited for a lock for
about 10 seconds. Until then only the client ID of a holder is known.

Exits with 3 if one of the locks is free.`,
		Example: "  holdfast show lock:orders:42",
		Args:    atLeastOneName, ValidArgsFunction: o.names,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.ask(cmd.Context(), func(ctx context.Context, d *desk) error {
				names, err := d.resolveNames(ctx, args, false)
				if err != nil {
					return err
				}
				sights, gap := d.show(ctx, names...)
				err = inspect.IgnorePartial(gap)
				if err != nil || len(sights) == 0 {
					return gap
				}
				if o.format == inJSON {
					err = o.printJSON(withJSONNames(sights))
				} else {
					for _, s := range sights {
						fmt.Fprint(o.stdout, s.detail())
					}
				}
				if err = cmp.Or(err, gap); err == nil && slices.ContainsFunc(sights, func(s sight) bool { return s.Kind == string(inspect.Other) }) {
					return cli.Exit(cli.ExitFailure, nil) // said already
				}
				if i := slices.IndexFunc(sights, func(s sight) bool { return len(s.Holders) == 0 && !s.kind().Counter() }); i >= 0 && err == nil {
					return cli.Exit(cli.ExitFree, sights[i].isNoPattern())
				}
				return err
			})
		},
	}
	o.flags(cmd, "give up after this long")
	o.output(cmd)
	o.escapedFlag(cmd)
	return cmd
}

// isNoPattern tells people who are used to patterns that a name is none.
func (s sight) isNoPattern() error {
	if strings.ContainsAny(s.Name, "*?[") {
		return fmt.Errorf(`%s was taken for a name; for a pattern use "holdfast ls"`, inspect.Quoted(s.Name))
	}
	return nil
}

// free says that nobody has the lock.
func (s sight) free() error {
	if err := s.isNoPattern(); err != nil {
		return cli.Exit(cli.ExitFree, err)
	}
	if s.kept() != nil {
		return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free, but %s", inspect.Quoted(s.Name), keptFor))
	}
	return cli.Exit(cli.ExitFree, fmt.Errorf("%s is free", inspect.Quoted(s.Name)))
}

const keptFor = "kept for the first in its queue, who has not taken it"

// kept is the waiter whom a fair lock is kept for that nobody has. Whose place is over is passed.
func (s sight) kept() *waiter {
	i := slices.IndexFunc(s.Waiting, func(w waiter) bool { return w.KeptMS != nil && *w.KeptMS > 0 })
	if len(s.Holders) > 0 || i < 0 {
		return nil
	}
	return &s.Waiting[i]
}

// show tells of locks by name. With an inspect.Gap some are missing.
func (d *desk) show(ctx context.Context, names ...string) ([]sight, error) {
	locks, gap := d.reader.Locks(ctx, names...)
	err := inspect.IgnorePartial(gap)
	if err == nil {
		err = d.reader.Count(ctx, locks)
	}
	if err != nil || len(locks) == 0 {
		return nil, cmp.Or(err, gap)
	}
	sights, err := d.sights(ctx, locks, true)
	return sights, cmp.Or(err, gap)
}

// detail tells all of a lock, in lines.
func (s sight) detail() string {
	var b strings.Builder
	state := "held"
	switch {
	case s.kind() == inspect.Other:
		state = "no lock: something else has this key"
	case s.kind().Counter():
		state = s.title()
	case s.kept() != nil:
		state = "free, but " + keptFor
	case len(s.Holders) == 0:
		state = "free"
	case s.readers() > 1:
		state += " by " + cli.Plural(s.readers(), "reader")
	}
	fmt.Fprintf(&b, "%s  %s\n", inspect.Text(s.Name), state)
	t := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	s.counted(t)
	for _, h := range s.Holders {
		h.detail(t, s.kind())
	}
	switch {
	case s.kind().Counter():
	case s.kept() != nil:
		fmt.Fprintf(t, "  kept for\t%s, if he is dead\n", age(s.kept().KeptMS))
	case s.LeaseMS != nil:
		fmt.Fprintf(t, "  free in\t%s, if the holder is dead\n", age(s.LeaseMS))
	case len(s.Holders) > 0:
		fmt.Fprintf(t, "  lease\tnone: it stays until somebody frees it\n")
	}
	if s.More > 0 {
		fmt.Fprintf(t, "  …\t%d more\n", s.More)
	}
	if s.kind() != inspect.Other && s.kind() != inspect.Number {
		fmt.Fprintf(t, "  waiters\t%s\n", s.waiters())
	}
	for i, w := range s.Waiting {
		fmt.Fprintf(t, "  %d.\t%s\n", i+1, w)
	}
	if slices.ContainsFunc(s.Holders, holder.hasNotReported) {
		fmt.Fprint(t, "  note\thost unknown: a client reports it after about 10s of holding,\n",
			"\tunless its options or ACL permissions prevent that\n")
	}
	_ = t.Flush() // to a buffer
	return b.String()
}

// hasNotReported reports whether a holdfast client is known only by its ID.
func (h holder) hasNotReported() bool {
	return h.Client.ID != "" && h.Client.Host == "" && !h.Client.Redisson
}

// detail tells all of a holder, in lines.
func (h holder) detail(t io.Writer, kind inspect.Kind) {
	role := "holder"
	if kind == inspect.ReadWrite && !h.Writes {
		role = "reader"
	}
	if h.Client.ID != "" {
		fmt.Fprintf(t, "  %s\t%s\n", role, h.Client.long(h.Owner))
	}
	if kind == inspect.Permits {
		fmt.Fprintf(t, "  permit\t%s\n", h.Owner)
	} else {
		fmt.Fprintf(t, "  owner\t%s%s\n", inspect.Text(h.Owner), h.times(kind))
	}
	if h.HeldMS != nil {
		fmt.Fprintf(t, "  since\t%s ago\n", age(h.HeldMS))
	}
	if h.RenewedMS != nil {
		fmt.Fprintf(t, "  renewed\t%s ago\n", age(h.RenewedMS))
	}
	if kind.Counter() {
		fmt.Fprintf(t, "  free in\t%s\n", h.comesBack())
	}
}

// times says what else there is to know of an owner.
func (h holder) times(kind inspect.Kind) string {
	switch {
	case kind == inspect.Semaphore:
		return ", " + cli.Plural(h.Count, "permit")
	case h.Count > 1:
		return fmt.Sprintf(", entered %d times", h.Count)
	}
	return ""
}

func (w waiter) String() string {
	text := w.Client.long(w.Owner)
	if w.WaitsMS != nil {
		text += ", for " + age(w.WaitsMS)
	}
	if w.Callers > 1 {
		text += fmt.Sprintf(", %d calls", w.Callers)
	}
	if w.KeptMS != nil && *w.KeptMS == 0 {
		text += ", gone"
	}
	return text
}
