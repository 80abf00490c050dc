package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A name with unprintable characters is printed with escapes, and any other name as it
// is. So the argument a\tb can mean two locks: one with a backslash and one with a tab.
// show, wait and unlock use the one that exists. run must lock the same key every time,
// so it takes names literally. --escaped removes the ambiguity for all of them.

func (o *options) addEscapedFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.escaped, "escaped", false, `decode \t, \xff, \\ and other Go escapes in names`)
}

// parseNames returns the names that the arguments spell, without contacting Redis.
func (o *options) parseNames(args []string) ([]string, error) {
	names := slices.Clone(args)
	for i, arg := range args {
		if !o.escaped {
			o.warnOfPasting("name", arg)
		} else if name, ok := inspect.Unescape(arg); ok {
			names[i] = name
		} else {
			return nil, cli.UsageError(fmt.Errorf(`invalid escape in %s; write a backslash as \\`, inspect.Quoted(arg)))
		}
	}
	return names, nil
}

// warnOfPasting reports what is usually left over from a text file or from pasting.
func (o *options) warnOfPasting(what, text string) {
	if text != strings.TrimSpace(text) {
		o.warn("%s %s begins or ends with white space, which is part of the key", what, inspect.Quoted(text))
	} else if text != strings.TrimLeft(text, "“”„‘’") {
		o.warn("%s %s begins with a typographic quotation mark, which is part of the key", what, inspect.Quoted(text))
	} else if text != strings.TrimLeft(text, `"'`) {
		o.warn("%s %s begins with a quotation mark, which is part of the key", what, inspect.Quoted(text))
	} else if strings.HasPrefix(text, "\ufeff") {
		o.warn("%s %s begins with a byte order mark, which is part of the key", what, inspect.Quoted(text))
	}
}

// printedAs returns the name with unprintable characters that is printed as text, if any.
func printedAs(text string) (name string, ok bool) {
	name, ok = inspect.Unescape(text)
	return name, ok && name != text && inspect.Text(name) == text
}

// lookAlike returns another name that is in use and is printed as arg, or "". If there is
// one, both reports whether arg itself is in use too.
func (conn *redisConn) lookAlike(ctx context.Context, arg string) (other string, both bool, err error) {
	other, ok := printedAs(arg)
	if conn.escaped || !ok {
		return "", false, nil
	}
	locks, err := conn.reader.Locks(ctx, arg, other)
	if err == nil {
		err = conn.reader.Count(ctx, locks)
	}
	if err != nil || locks[1].Kind == inspect.Free {
		return "", false, err
	}
	return other, locks[0].Kind != inspect.Free, nil
}

const lookAlikeWarning = "%s is taken literally, but another lock is printed the same way; --escaped selects that one"

// resolveNames returns the locks that the arguments refer to. An argument that matches
// two locks is an error if strict is set, and is taken literally otherwise.
func (conn *redisConn) resolveNames(ctx context.Context, args []string, strict bool) ([]string, error) {
	names, err := conn.parseNames(args)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		switch other, both, err := conn.lookAlike(ctx, name); {
		case err != nil:
			return nil, err
		case both && strict:
			return nil, cli.UsageError(fmt.Errorf(
				`%s is ambiguous: two locks are printed that way; use --escaped, with \\ for a literal backslash`,
				inspect.Quoted(name)))
		case both:
			conn.warn(lookAlikeWarning, inspect.Quoted(name))
		case other != "":
			conn.warn("decoding the escapes in %s, because the literal name is not in use", inspect.Quoted(name))
			names[i] = other
		}
		if err := conn.checkComposite(ctx, args[i], names[i]); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// warnOfLookAlikes is best effort: the user of run need not be allowed to inspect locks.
func (conn *redisConn) warnOfLookAlikes(ctx context.Context, names []string) {
	for _, name := range names {
		if other, _, _ := conn.lookAlike(ctx, name); other != "" {
			conn.warn(lookAlikeWarning, inspect.Quoted(name))
		}
	}
}

// patternOf returns the Redis pattern for an optional argument, which may contain escapes
// as they are printed.
func patternOf(args []string) string {
	if len(args) == 0 {
		return "*"
	}
	if pattern, ok := printedAs(args[0]); ok {
		return strings.ReplaceAll(pattern, `\`, `\\`)
	}
	return args[0]
}

// argumentFor returns the argument that makes cmd use a name, if there is one.
func (o *options) argumentFor(cmd *cobra.Command, name string) (arg string, ok bool) {
	arg = inspect.Text(name)
	if arg == name && o.escaped {
		return strings.ReplaceAll(name, `\`, `\\`), true
	}
	return arg, arg == name || o.escaped || cmd.Name() != "run"
}
