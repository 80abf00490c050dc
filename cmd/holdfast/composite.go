package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

const singleLockAdvice = `For a single lock with this name, add --escaped and write "(" as \x28.`

const listWarning = `%s is one name, not a list; use one argument per name, or add --escaped and write "," as \x2c`

// compositeOf parses the name that arg spells, unless arg follows singleLockAdvice.
func compositeOf(arg, name string) (c lockstatus.Composite, ok bool) {
	c, ok = lockstatus.ParseComposite(name)
	return c, ok && lockstatus.LooksComposite(arg)
}

// checkComposite keeps a multi or quorum lock from passing as free. It returns a usage
// error if the name is not in use but one of its members is held. Without that evidence it
// only warns, because a single lock can have the same name. If Redis fails, the command's
// own read reports or retries that. After a warning, the exit status and JSON are those of a
// free lock, and say nothing about the other servers of a quorum.
func (conn *redisConn) checkComposite(ctx context.Context, arg, name string) error {
	c, ok := compositeOf(arg, name)
	if !ok {
		conn.warnOfUnusedList(ctx, arg, name)
		return nil
	}
	if own, err := conn.reader.Locks(ctx, name); err == nil {
		if own[0].Kind != inspect.Free {
			return nil
		}
		members, _ := conn.reader.Locks(ctx, c.Members...)
		for _, m := range members {
			if len(m.Holders) > 0 {
				return cli.UsageError(fmt.Errorf("%s\nThe member %s is held.\n%s", c.Hint(), inspect.Quoted(m.Name), singleLockAdvice))
			}
		}
	}
	conn.warn("%s", c.Hint())
	return nil
}

// warnOfUnusedList keeps "a,b" from passing as free without comment while a or b is held.
func (conn *redisConn) warnOfUnusedList(ctx context.Context, arg, name string) {
	if !strings.Contains(arg, ",") {
		return
	}
	if own, err := conn.reader.Locks(ctx, name); err == nil && own[0].Kind == inspect.Free {
		conn.warn(listWarning, inspect.Quoted(name))
	}
}

// warnOfComposites never refuses a name, because run must lock the same key every time.
func (r *runner) warnOfComposites(args, names []string) {
	for i, name := range names {
		if c, ok := compositeOf(args[i], name); ok {
			r.warn("%s\nThis run does not exclude their holders. Pass several names for a multi lock, or --quorum for a quorum lock.\n%s",
				c.Hint(), singleLockAdvice)
		} else if strings.Contains(args[i], ",") {
			r.warn(listWarning, inspect.Quoted(name))
		}
	}
}
