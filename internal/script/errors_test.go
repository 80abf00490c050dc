package script

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The class depends on whether go-redis or Redis produces the error before anything is
// executed. An error that is not known gets the safe class, Unknown.
func TestOnlyErrorsThatPrecedeExecutionAreRefusedOrNotExecuted(t *testing.T) {
	reply := func(text string) error { return replyError(text) }
	dial := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	for _, row := range []struct {
		err  error
		want Class
	}{
		{nil, OK},
		{dial, NotExecuted},
		{fmt.Errorf("a hook: %w", dial), NotExecuted},
		{redis.ErrPoolTimeout, NotExecuted},
		{redis.ErrPoolExhausted, NotExecuted},
		{fmt.Errorf("%w: slot 7 master Redis<127.0.0.1:7001 db:0> is fail", errors.New("redis: cluster topology contains a node that is not online")), NotExecuted},
		{fmt.Errorf("redis: all sentinels specified in configuration are unreachable: %w", errors.Join(dial, redis.Nil)), NotExecuted},
		{fmt.Errorf("redis: Conn is in a bad state: %w", io.EOF), NotExecuted},
		{fmt.Errorf("%w: cannot transition from CLOSED to INITIALIZING (valid from: [CREATED])", errors.New("invalid state transition")), NotExecuted},
		{errors.New("redis: autopipeline: queue full (MaxQueuedCommands reached)"), NotExecuted},
		{errors.New("redis: autopipeline: no batch permit within the internal backstop (engine overloaded or a batch is wedged)"), NotExecuted},
		{MarkUnsent(io.EOF), NotExecuted},

		{redis.ErrClosed, Refused},
		{MarkUnsent(redis.ErrClosed), Refused},
		{errors.New(`redis: cannot pipeline command "evalsha" with request policy ReqAllNodes/ReqAllShards/ReqMultiShard/ReqSpecial`), Refused},
		{reply("WRONGPASS invalid username-password pair or user is disabled."), Refused},
		{reply("NOPERM this user has no permissions to run the 'evalsha' command"), Refused},
		{reply("OOM command not allowed when used memory > 'maxmemory'."), Refused},

		{reply("LOADING Redis is loading the dataset in memory"), NotExecuted},
		{reply("READONLY You can't write against a read only replica."), NotExecuted},
		{reply("ERR max number of clients reached"), NotExecuted},
		{reply("MOVED 866 127.0.0.1:7001"), NotExecuted},

		{io.EOF, Unknown},
		{io.ErrUnexpectedEOF, Unknown},
		{&net.OpError{Op: "read", Net: "tcp", Err: os.ErrDeadlineExceeded}, Unknown},
		{&net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}, Unknown},
		{context.DeadlineExceeded, Unknown},
		{context.Canceled, Unknown},
		{errors.New("redis: connection not available"), Unknown}, // for reading the reply
		{errors.New(`redis: can't parse "HTTP/1.1 400 Bad Request"`), Unknown},
		{errors.New("redis: connection unusable (reply stream desynchronized)"), Unknown},
		{errors.New("redis: autopipeline full-duplex reader exited"), Unknown},
		{errors.New("redis: autopipeline: retry budget exhausted before shutdown flush"), Unknown},
		{errors.New("an unknown error"), Unknown},
		{untrusted{MarkUnsent(io.EOF)}, Unknown}, // only the confirmation was not sent
		{errors.Join(MarkUnsent(io.EOF), untrusted{io.EOF}), Unknown},
		{errRedirected, Unknown},
		{errUnexpectedReply, Unknown},
	} {
		if got := ClassOf(row.err); got != row.want {
			t.Errorf("%v: got class %d, want %d", row.err, got, row.want)
		}
	}
}

// This provokes the errors with which the go-redis version in use fails before it sends a
// command. A closed client is Refused, and all the others are NotExecuted.
func TestRealErrorsFromBeforeTheSendAreNotUnknown(t *testing.T) {
	server := redistest.Start(t)
	dead := redistest.Start(t)
	dead.Kill()
	deadAddr := dead.Addr()
	closed := server.Client(t)
	_ = closed.Close()
	exhausted := server.Client(t, func(o *redis.Options) { o.PoolSize, o.PoolTimeout, o.MaxActiveConns = 1, time.Millisecond, 1 })
	taken := exhausted.Conn()
	defer taken.Close()
	if err := taken.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	broken := server.Client(t).Conn()
	defer broken.Close()
	if err := broken.Do(t.Context(), "QUIT").Err(); err != nil {
		t.Fatal(err)
	}
	_ = broken.Ping(t.Context()) // gets EOF, which leaves the connection in a bad state
	type processor interface {
		Process(context.Context, redis.Cmder) error
	}
	for name, row := range map[string]struct {
		rdb  processor
		want Class
	}{
		"no server listens":       {redistest.NewClient(&redis.Options{Addr: deadAddr, DialerRetries: 1}), NotExecuted},
		"no Sentinel listens":     {redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", SentinelAddrs: []string{deadAddr}, DialerRetries: 1}), NotExecuted},
		"no node listens":         {redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{deadAddr}, DialerRetries: 1}), NotExecuted},
		"a cluster without nodes": {redis.NewClusterClient(&redis.ClusterOptions{}), NotExecuted},
		"no connection is free":   {exhausted, NotExecuted},
		"a broken connection":     {broken, NotExecuted},
		"a closed client":         {closed, Refused},
	} {
		cmd := redis.NewCmd(t.Context(), "evalsha", "sha", 1, "key")
		err := row.rdb.Process(t.Context(), cmd)
		if got := ClassOf(err); got != row.want {
			t.Errorf("%s: got class %d, want %d: %v", name, got, row.want, err)
		}
		if rdb, ok := row.rdb.(io.Closer); ok {
			_ = rdb.Close()
		}
	}
}

// Each error text that ClassOf looks for occurs in the source of go-redis, unless the
// version in use predates it. If go-redis rewords one of these errors, its class silently
// becomes Unknown.
func TestErrorsThatAreMatchedByTextExistInGoRedis(t *testing.T) {
	file, _ := runtime.FuncForPC(reflect.ValueOf(redis.NewClient).Pointer()).FileLine(0)
	if !filepath.IsAbs(file) {
		t.Skip("built with -trimpath, so the source of go-redis cannot be found")
	}
	source := ""
	err := filepath.WalkDir(filepath.Dir(file), func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		source += string(text)
		return err
	})
	if err != nil {
		t.Fatal("reading the source of go-redis: ", err)
	}
	since := map[string]string{
		"redis: autopipeline: no batch permit":                       "9.22",
		"redis: autopipeline: queue full":                            "9.23",
		"redis: cluster topology contains a node that is not online": "9.24",
		"redis: cannot determine the routing key for command":        "9.24",
	}
	for _, text := range append(transientClientErrors, permanentClientErrors...) {
		if !strings.Contains(source, text) && redis.Version() >= since[text] {
			t.Errorf("go-redis %s: got no error with the text %q, want one", redis.Version(), text)
		}
	}
}
