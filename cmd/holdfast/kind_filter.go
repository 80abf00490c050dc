package main

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A kindFilter is the --kind of ls and top: a list of results of cli.CanonicalKind. An
// empty filter selects everything.
type kindFilter []string

// filterKinds are the kinds that a filter accepts, as the KIND column spells them.
var filterKinds = []string{
	string(inspect.Plain), fairKind, fencedKind, rwKind,
	semaphoreKind, string(inspect.Permits), string(inspect.Latch), string(inspect.RateLimiter),
}

func (f *kindFilter) register(cmd *cobra.Command) {
	cmd.Flags().Var(f, "kind", "list only these `KINDS`, separated by commas: "+strings.Join(filterKinds, ", "))
	complete := cobra.FixedCompletions(filterKinds, cobra.ShellCompDirectiveNoFileComp)
	_ = cmd.RegisterFlagCompletionFunc("kind", complete) // the flag exists
}

func (f *kindFilter) Type() string   { return "kinds" }
func (f *kindFilter) String() string { return strings.Join(*f, ",") }

// Set adds a comma-separated list, so the flag can be repeated.
func (f *kindFilter) Set(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		*f = append(*f, cli.CanonicalKind(text))
	}
	return nil
}

// validate returns a usage error if the filter has a kind that is never listed.
func (f kindFilter) validate() error {
	for _, kind := range f {
		switch {
		case kind == "":
			return cli.UsageError(errors.New("--kind has an empty entry; write the list without spaces, as in fair,rw"))
		case kind != plainKind && !slices.Contains(filterKinds, kind):
			return cli.UsageError(unknownKind(kind, filterKinds))
		}
	}
	return nil
}

// apply removes the locks of other kinds.
func (f kindFilter) apply(locks []inspect.Lock) []inspect.Lock {
	return slices.DeleteFunc(locks, func(l inspect.Lock) bool { return !f.selects(l.Kind) })
}

func (f kindFilter) selects(kind inspect.Kind) bool {
	if len(f) == 0 {
		return true
	} else if kind == inspect.Plain {
		return slices.Contains(f, plainKind) || slices.Contains(f, fencedKind)
	}
	return slices.Contains(f, string(kind))
}

// caveat explains a filter that selects more or fewer locks than it names, because their
// keys look like those of a plain lock. Otherwise it returns "".
func (f kindFilter) caveat() string {
	switch {
	case slices.Contains(f, plainKind):
	case slices.Contains(f, fencedKind):
		return "a fenced lock looks like a plain one, so all plain locks are listed"
	case slices.Contains(f, fairKind):
		return "fair locks without waiters look plain; to list them too, add --kind plain"
	}
	return ""
}
