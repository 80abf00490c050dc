package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// Without the application's prefix, a name selects another key, which is always free. So
// show, unlock and wait look for the prefixes of the server's clients, and refuse a name
// that is held only under one of them. They never adopt that prefix, because two
// applications may use the same name. For that reason run does not search: whether a job
// starts must not depend on the locks of another application.

const prefixVariable = "HOLDFAST_PREFIX"

// prefixSearchTimeout keeps a hung cluster node from delaying a command that does not need it.
const prefixSearchTimeout = 2 * time.Second

func (o *options) addPrefixFlags(f *pflag.FlagSet) {
	f.StringVar(&o.prefix, "prefix", "", "key prefix that your application's name mapper adds to lock names (default $"+prefixVariable+")")
	f.BoolVar(&o.noPrefix, "no-prefix", false, "ignore $"+prefixVariable+", and locks of the same name under a prefix")
}

// resolvePrefix applies the environment, and warns of a prefix that was probably not
// intended. An empty prefix counts as missing, because it is often an unset variable.
func (o *options) resolvePrefix() error {
	source := "--prefix"
	switch {
	case o.noPrefix && o.prefix != "":
		return cli.UsageError(errors.New("--prefix and --no-prefix are mutually exclusive"))
	case !o.noPrefix && o.prefix == "":
		o.prefix, source = os.Getenv(prefixVariable), prefixVariable
	}
	o.warnOfPasting(source, o.prefix)
	if strings.HasPrefix(o.prefix, "-") { // as in: --prefix $UNSET --no-wait
		o.warn("%s %s looks like a flag; is its value missing?", source, inspect.Quoted(o.prefix))
	}
	return nil
}

// searchPrefixes returns the result of search, or no finding after prefixSearchTimeout or
// half of the time that ctx has left. The command's own requests report an outage.
func searchPrefixes(ctx context.Context, search func(context.Context) prefixFinding) prefixFinding {
	limit := prefixSearchTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	result, _ := connection.RunUntilDone(ctx, "", func() (prefixFinding, error) { return search(ctx), nil })
	return result
}

// A prefixFinding is the result of a search. At most one field is set.
type prefixFinding struct {
	err  error  // a name is certainly in use under another key
	hint string // a name may be
}

// checkPrefix keeps a held lock from passing as free because its prefix is missing, or is
// given twice.
func (conn *redisConn) checkPrefix(ctx context.Context, names []string) error {
	if conn.noPrefix {
		return nil
	}
	found := searchPrefixes(ctx, func(ctx context.Context) prefixFinding {
		if conn.prefix != "" {
			return prefixFinding{err: conn.rejectRepeatedPrefix(ctx, names)}
		}
		free, _ := splitByUse(ctx, conn.reader, names)
		if len(free) == 0 {
			return prefixFinding{}
		}
		prefixes, complete := conn.reader.Prefixes(ctx)
		if err := conn.rejectMissingPrefix(ctx, free, prefixes); err != nil {
			return prefixFinding{err: err}
		}
		// Redisson leaves no trace of its prefix.
		if key := conn.reader.HeldWithSuffix(ctx, free[0]); key != "" {
			return prefixFinding{hint: fmt.Sprintf("%s is held; if you mean that lock, add --prefix %s",
				inspect.Quoted(key), inspect.Quoted(strings.TrimSuffix(key, free[0])))}
		} else if !complete && conn.explainsFree {
			return prefixFinding{hint: "not all keys were searched; if your application has a key prefix, add --prefix, and otherwise --no-prefix"}
		}
		return prefixFinding{}
	})
	if found.hint != "" {
		conn.warn("%s", found.hint)
	}
	return found.err
}

// rejectMissingPrefix returns a usage error if a name is held under one of the prefixes.
func (conn *redisConn) rejectMissingPrefix(ctx context.Context, names, prefixes []string) error {
	for _, prefix := range prefixes {
		if _, used := splitByUse(ctx, inspect.New(conn.rdb, prefix), names); len(used) > 0 {
			return cli.UsageError(fmt.Errorf(
				"%s is in use under a prefix; add --prefix %s or set %s, or add --no-prefix if you mean another lock",
				inspect.Quoted(used[0]), inspect.Quoted(prefix), prefixVariable))
		}
	}
	return nil
}

// rejectRepeatedPrefix returns a usage error if a name is the whole key of a held lock.
func (conn *redisConn) rejectRepeatedPrefix(ctx context.Context, names []string) error {
	for _, name := range names {
		if short, ok := strings.CutPrefix(name, conn.prefix); ok {
			if free, used := splitByUse(ctx, conn.reader, []string{name, short}); slices.Contains(free, name) && len(used) > 0 {
				return cli.UsageError(fmt.Errorf("%s already begins with the prefix; write %s, or a whole key with --no-prefix",
					inspect.Quoted(name), inspect.Quoted(short)))
			}
		}
	}
	return nil
}

// splitByUse returns the names without a key, and those that have a holder. Any other name,
// such as that of a rate limiter or one that cannot be read, is in neither list.
func splitByUse(ctx context.Context, reader *inspect.Reader, names []string) (free, used []string) {
	locks, _ := reader.Locks(ctx, names...)
	_ = reader.Count(ctx, locks) // finds the holders of a semaphore
	for _, l := range locks {
		if l.Kind == inspect.Free {
			free = append(free, l.Name)
		} else if len(l.Holders) > 0 {
			used = append(used, l.Name)
		}
	}
	return free, used
}
