package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"
	"unicode"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/script"
)

// An operator is what the commands for people on call have in common: which Redis they ask, and how they answer.
type operator struct {
	connection.Flags
	stdout, stderr io.Writer
	prefix         string
	escaped        bool
	timeout        time.Duration
	format         string
}

const (
	inText = "text"
	inJSON = "json"
)

// flags gives a command the common flags; timeout says what ends then.
func (o *operator) flags(cmd *cobra.Command, timeout string) {
	f := cmd.Flags()
	o.Register(f, "`URL` or host:port of a server, cluster or sentinel; defaults to $REDIS_URL, which keeps a password out of the process list, or localhost:6379")
	f.StringVar(&o.prefix, "prefix", "", "what the programs' name mapper puts before each name")
	durationFlag(f, &o.timeout, "timeout", 0, timeout)
}

// output gives a command the choice of its output.
func (o *operator) output(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&o.format, "output", "o", inText, "text, or json for programs")
	asJSON := cmd.Flags().Bool("json", false, "same as --output json")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !*asJSON {
			return nil
		}
		if cmd.Flags().Changed("output") && o.format != inJSON {
			return cli.UsageError(fmt.Errorf("--json conflicts with --output %q", o.format))
		}
		o.format = inJSON
		return nil
	}
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{inText, inJSON}, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
}

// A desk is one Redis that an operator asks.
type desk struct {
	*operator
	rdb    redis.UniversalClient
	label  string // of the server, for people
	reader *inspect.Reader
}

// ask connects, and has something asked until the timeout.
func (o *operator) ask(ctx context.Context, question func(ctx context.Context, d *desk) error) error {
	if o.format != "" && o.format != inText && o.format != inJSON { // "": it has no such flag
		return cli.UsageError(fmt.Errorf("--output is text or json, got %q", o.format))
	}
	o.checkPrefix()
	d, err := o.connect(ctx)
	if err != nil {
		return err
	}
	defer d.rdb.Close()
	connection.AddCircuitBreakers(d.rdb)
	if o.timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, o.timeout)
		defer cancel()
		ctx = limited
	}
	err = question(ctx, d)
	if ctx.Err() == nil && isSilence(err) {
		return cli.Exit(cli.ExitUnavailable, err)
	}
	return err
}

// isSilence tells whether an error is that Redis cannot be reached, or cannot serve for the time being.
func isSilence(err error) bool {
	if err == nil || cli.HasStatus(err) {
		return false
	}
	return errors.Is(err, holdfast.ErrUnavailable) || script.ClassOf(err) == script.NotExecuted || script.ConnectionLost(err)
}

// warn reports something that does not stop the command.
func (o *operator) warn(format string, args ...any) {
	fmt.Fprintf(o.stderr, "holdfast: warning: %s\n", fmt.Sprintf(format, args...))
}

// connect reaches the server within 5 s, or says that it cannot.
func (o *operator) connect(ctx context.Context) (*desk, error) {
	url, err := o.URLOrDefault()
	if err != nil {
		return nil, cli.UsageError(err)
	}
	if rdb, err := connection.Dial(url, o.Cluster); err != nil {
		return nil, cli.UsageError(err)
	} else {
		_ = rdb.Close() // it has sent nothing
	}
	if connection.LacksHost(url) {
		o.warn("%s has no host; using localhost", connection.Redact(url))
	}
	limit := connection.Timeout
	if o.timeout > 0 {
		limit = min(limit, o.timeout)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, err := connection.Probe(limited, url, o.Cluster)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, cli.Exit(cli.ExitUnavailable, err)
	}
	rdb, err := connection.Dial(s.URL, s.Cluster)
	if err != nil {
		return nil, cli.UsageError(err)
	}
	return &desk{operator: o, rdb: rdb, label: s.Label, reader: inspect.New(rdb, o.prefix)}, nil
}

// client makes a client of the library. What it logs goes to stderr.
func (d *desk) client(options ...holdfast.Option) (*holdfast.Client, error) {
	return holdfast.New(d.rdb, append([]holdfast.Option{
		holdfast.WithNameMapper(func(name string) string { return d.prefix + name }),
		holdfast.WithLogger(slog.New(withoutLostHolds{slog.NewTextHandler(d.stderr, nil)})),
	}, options...)...)
}

// printJSON writes an answer for programs. encoding/json escapes only some of what a terminal might obey, and a string in JSON may
// have any rune as \u.
func (o *operator) printJSON(v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	var safe strings.Builder
	for _, r := range string(text) {
		switch {
		case r == '\n' || unicode.IsPrint(r):
			safe.WriteRune(r)
		case r > 0xffff:
			r -= 0x10000
			fmt.Fprintf(&safe, `\u%04x\u%04x`, 0xd800+(r>>10), 0xdc00+(r&0x3ff))
		default:
			fmt.Fprintf(&safe, `\u%04x`, r)
		}
	}
	_, err = fmt.Fprintln(o.stdout, safe.String())
	return err
}

// names completes the names of locks that are held.
func (o *operator) names(cmd *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(o.timeout, time.Second))
	defer cancel()
	var names []string
	err := o.ask(ctx, func(ctx context.Context, d *desk) error {
		plain, _, _ := strings.Cut(begun, `\`)
		locks, err := d.reader.List(ctx, inspect.EscapePattern(plain)+"*")
		for _, l := range locks {
			if arg, ok := o.spelling(cmd, l.Name); ok && strings.HasPrefix(arg, begun) {
				names = append(names, arg)
			}
		}
		return inspect.IgnorePartial(err)
	})
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, cobra.ShellCompDirectiveError
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// withoutLostHolds drops the library's warning about a lost hold, which "holdfast run"
// reports itself.
type withoutLostHolds struct{ slog.Handler }

func (h withoutLostHolds) Handle(ctx context.Context, record slog.Record) error {
	if record.Message == "holdfast: hold lost" {
		return nil
	}
	return h.Handler.Handle(ctx, record)
}
