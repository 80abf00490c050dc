package group

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/locking"
)

// Single is a lock that was given for a member, if it is a single one. The error goes on from the lock's number.
func Single(l locking.Lock) (*engine.Lock, error) {
	single := engine.Single(l)
	if single != nil {
		if err := single.ConfigError(); err != nil {
			return nil, fmt.Errorf(", %q: %w", l.Name(), err)
		}
		return single, nil
	}
	if _, ours := l.(interface{ Single() *engine.Lock }); ours || l == nil {
		return nil, errors.New(" is nil")
	}
	return nil, fmt.Errorf(", a %T, is not supported: members must be locks created by holdfast", l)
}

// Impossible is why no call of a lock is possible, or nil; also for locks that are not ours.
func Impossible(l locking.Lock) error {
	if g, _ := Of(l); g != nil {
		return g.Err
	}
	if single := engine.Single(l); single != nil {
		return single.ConfigError()
	}
	return nil
}

// Log tells the log of a lock's client, or of its first member's; the default one for a lock that is not ours.
func Log(l locking.Lock, message string, args ...any) {
	single := engine.Single(l)
	if g, _ := Of(l); g != nil && len(g.Parts) > 0 {
		single = g.Parts[0].Members()[0]
	}
	if single == nil {
		slog.Default().Warn("holdfast: "+message, args...)
		return
	}
	single.Warn(message, args...)
}

// Of is the group that a lock is, if it is one. The group is nil if the lock is.
func Of(l locking.Lock) (g *Group, is bool) {
	group, is := l.(interface{ Group() *Group })
	if !is {
		return nil, false
	}
	return group.Group(), true
}

// MemberError says which of a multi lock's members an error is about.
func MemberError(part Part, err error) error {
	if g, is := Of(part); is {
		return g.MemberError(err)
	}
	return part.(*engine.Lock).MemberError(err)
}

// TitleOf names a group by its parts; by what was given if that makes no group.
func TitleOf(kind string, parts []Part, given []locking.Lock) string {
	if parts != nil {
		given = make([]locking.Lock, len(parts))
		for i, part := range parts {
			given[i] = part
		}
	}
	names := make([]string, len(given))
	for i, l := range given {
		names[i] = "?"
		if engine.Single(l) != nil {
			names[i] = l.Name()
		} else if g, _ := Of(l); g != nil {
			names[i] = g.Title
		}
	}
	return kind + "(" + strings.Join(names, ", ") + ")"
}
