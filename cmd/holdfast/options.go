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
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/script"
)

// options holds the flags and output streams of a command that connects to Redis.
type options struct {
	connection.Flags
	stdout, stderr io.Writer
	prefix         string
	noPrefix       bool
	explainsFree   bool // the command reports a free lock as a failure
	escaped        bool
	timeout        time.Duration
	format         outputFormat
	kinds          kindFilter // only for ls and top
}

const (
	textFormat = "text"
	jsonFormat = "json"
)

// An outputFormat is the value of --output. It ignores case, and keeps an unknown format as
// it was typed, for the error message.
type outputFormat string

func (f *outputFormat) Type() string   { return "string" }
func (f *outputFormat) String() string { return string(*f) }

func (f *outputFormat) Set(text string) error {
	if word := strings.ToLower(strings.TrimSpace(text)); word == textFormat || word == jsonFormat {
		text = word
	}
	*f = outputFormat(text)
	return nil
}

// addCommonFlags defines --redis, --cluster, --prefix, --no-prefix and --timeout.
func (o *options) addCommonFlags(cmd *cobra.Command, timeoutUsage string) {
	f := cmd.Flags()
	o.Register(f, "`URL` or host:port of a server, cluster or Sentinel "+
		"(default $REDIS_URL or localhost:6379); $REDISCLI_AUTH supplies a missing password")
	o.addPrefixFlags(f)
	durationFlag(f, &o.timeout, "timeout", 0, timeoutUsage)
}

// addOutputFlags defines --output and its shorthand --json.
func (o *options) addOutputFlags(cmd *cobra.Command) {
	o.format = textFormat
	cmd.Flags().VarP(&o.format, "output", "o", "output `FORMAT`: text or json")
	asJSON := cmd.Flags().Bool("json", false, "same as --output json")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !*asJSON {
			return nil
		}
		if cmd.Flags().Changed("output") && o.format != jsonFormat {
			return cli.UsageError(fmt.Errorf("--json conflicts with --output %q", o.format))
		}
		o.format = jsonFormat
		return nil
	}
	formats := cobra.FixedCompletions([]string{textFormat, jsonFormat}, cobra.ShellCompDirectiveNoFileComp)
	_ = cmd.RegisterFlagCompletionFunc("output", formats) // the flag exists
}

// A redisConn is a command's connection to one Redis deployment.
type redisConn struct {
	*options
	rdb    redis.UniversalClient
	label  string // the server's address without its password, for messages
	reader *inspect.Reader

	probed    connection.Server // zero for a server of a quorum that has not responded
	clusterID string            // only with --quorum; see connection.Server.ClusterID

	activity connection.Activity // of rdb; only run records it
}

// withConnection connects and calls fn with a context that --timeout bounds. If fn fails
// because Redis is unavailable, the exit status is cli.ExitUnavailable.
func (o *options) withConnection(ctx context.Context, fn func(ctx context.Context, conn *redisConn) error) error {
	// The format is empty for commands without --output.
	if o.format != "" && o.format != textFormat && o.format != jsonFormat {
		return cli.UsageError(fmt.Errorf("--output must be text or json, got %q", o.format))
	}
	if err := o.resolvePrefix(); err != nil {
		return err
	}
	conn, err := o.connect(ctx)
	if err != nil {
		return err
	}
	defer conn.rdb.Close()
	connection.AddCircuitBreakers(conn.rdb)
	if o.timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, o.timeout)
		defer cancel()
		ctx = limited
	}
	err = fn(ctx, conn)
	if ctx.Err() == nil && isUnavailable(err) {
		return cli.Exit(cli.ExitUnavailable, err)
	}
	return err
}

// isUnavailable reports whether err means that Redis is unreachable or temporarily cannot
// serve requests. An error that already has an exit status keeps it.
func isUnavailable(err error) bool {
	if err == nil || cli.HasStatus(err) {
		return false
	}
	return errors.Is(err, holdfast.ErrUnavailable) || script.ClassOf(err) == script.NotExecuted || script.ConnectionLost(err)
}

// warn reports something that does not stop the command.
func (o *options) warn(format string, args ...any) {
	fmt.Fprintf(o.stderr, "holdfast: warning: %s\n", fmt.Sprintf(format, args...))
}

// warnOfRepeatedRedis reports that --redis was given with different addresses. That is not
// an error, because an alias or a wrapper script may rely on overriding the first.
func warnOfRepeatedRedis(cmd *cobra.Command) {
	if last, ok := connection.RepeatedURL(cmd.Flags()); ok {
		o := options{stderr: cmd.ErrOrStderr()}
		o.warn("--redis is repeated, and only the last one counts (%s); %s",
			inspect.Text(connection.Redact(last)), connection.QuorumHint)
	}
}

// connect connects to Redis, or fails after connection.Timeout or a shorter --timeout.
func (o *options) connect(ctx context.Context) (*redisConn, error) {
	url, err := o.URLOrDefault()
	if err == nil {
		err = o.checkURL(url)
	}
	if err != nil {
		return nil, cli.UsageError(err)
	}
	conn, err := o.connectTo(ctx, url)
	return conn, adviseOnServerList(err, connection.QuorumHint)
}

// adviseOnServerList adds advice to err if a URL lists independent servers.
func adviseOnServerList(err error, advice string) error {
	if errors.Is(err, connection.ErrNotCluster) {
		return cli.Exit(cli.ExitUnavailable, fmt.Errorf("%w; %s", err, advice))
	}
	return err
}

// checkURL validates a URL without connecting.
func (o *options) checkURL(url string) error {
	rdb, err := connection.Dial(url, o.Cluster)
	if err != nil {
		return err
	}
	return rdb.Close()
}

// connectTo is connect for a URL that has passed checkURL.
func (o *options) connectTo(ctx context.Context, url string) (*redisConn, error) {
	limit := connection.Timeout
	if o.timeout > 0 {
		limit = min(limit, o.timeout)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, err := connection.Probe(limited, url, o.Cluster)
	if err != nil {
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, ctx.Err()
		}
		return nil, cli.Exit(cli.ExitUnavailable, err)
	}
	rdb, err := s.Dial()
	if err != nil {
		return nil, cli.UsageError(err)
	}
	return &redisConn{options: o, rdb: rdb, label: s.Label, reader: inspect.New(rdb, o.prefix), probed: *s}, nil
}

// newClient returns a holdfast client that applies --prefix and logs to stderr.
func (conn *redisConn) newClient(opts ...holdfast.Option) (*holdfast.Client, error) {
	return holdfast.New(conn.rdb, append([]holdfast.Option{
		holdfast.WithNameMapper(func(name string) string { return conn.prefix + name }),
		holdfast.WithLogger(slog.New(withoutDuplicates{slog.NewTextHandler(conn.stderr, nil)})),
	}, opts...)...)
}

// printJSON prints v as JSON. Names are untrusted, and encoding/json leaves some
// characters unescaped that a terminal would interpret, so all unprintable characters are
// written as \u escapes.
func (o *options) printJSON(v any) error {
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

// completeNames provides shell completion for the names of locks that are in use.
func (o *options) completeNames(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(o.timeout, time.Second))
	defer cancel()
	var names []string
	err := o.withConnection(ctx, func(ctx context.Context, conn *redisConn) error {
		plain, _, _ := strings.Cut(typed, `\`)
		locks, err := conn.reader.List(ctx, inspect.EscapePattern(plain)+"*")
		for _, l := range locks {
			if arg, ok := o.argumentFor(cmd, l.Name); ok && strings.HasPrefix(arg, typed) {
				names = append(names, arg)
			}
		}
		return inspect.IgnorePartial(err)
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, cobra.ShellCompDirectiveError
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// withoutDuplicates drops the library's messages about a lost hold and about the size of a
// semaphore, which "holdfast run" reports itself.
type withoutDuplicates struct{ slog.Handler }

func (h withoutDuplicates) Handle(ctx context.Context, record slog.Record) error {
	if record.Message == "holdfast: hold lost" || strings.Contains(record.Message, "WithInitialPermits") {
		return nil
	}
	return h.Handler.Handle(ctx, record)
}
