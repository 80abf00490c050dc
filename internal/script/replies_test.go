package script

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// An errorFixture provokes one error on the selected server.
type errorFixture struct {
	*testing.T
	server  *redistest.Server
	options redis.Options
}

func (f *errorFixture) do(args ...any) {
	f.Helper()
	if err := f.server.Do(f.Context(), args...).Err(); err != nil {
		f.Fatalf("%v: %v", args, err)
	}
}

func (f *errorFixture) config(name, value string) { f.Helper(); f.do("CONFIG", "SET", name, value) }

// restrict makes the client a user with all permissions, modified by rules.
func (f *errorFixture) restrict(rules ...any) {
	f.Helper()
	f.do(append([]any{"ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all"}, rules...)...)
	f.options.Username, f.options.Password = "app", "secret"
}

// await waits until the reply to a command, or its error, contains text.
func (f *errorFixture) await(text string, args ...any) {
	f.Helper()
	redistest.AwaitServer(f, text, func() bool {
		reply, err := f.server.Do(f.Context(), args...).Result()
		return strings.Contains(fmt.Sprint(reply, err), text)
	})
}

// follow makes the server a replica of a master that does not reply.
func (f *errorFixture) follow() {
	f.Helper()
	master := redistest.Start(f)
	master.Kill()
	f.do("REPLICAOF", "127.0.0.1", master.Port)
}

// loseSlot takes a slot away from a cluster of one node.
func (f *errorFixture) loseSlot(key string) { f.Helper(); f.do("CLUSTER", "DELSLOTS", keys.Slot(key)) }

func (f *errorFixture) takeClusterDown() {
	f.Helper()
	f.loseSlot("other")
	f.await("cluster_state:fail", "CLUSTER", "INFO")
}

func (f *errorFixture) newSender(scripts ...*Script) *Sender {
	rdb := f.server.Client(f, func(o *redis.Options) {
		addr := o.Addr
		*o = f.options
		o.Addr, o.ReadTimeout = addr, redistest.HangTimeout
	})
	s := newBatchingSender(rdb, NewProgram(scripts...))
	f.Cleanup(s.Close)
	return s
}

func sendOnConnect(args ...any) func(context.Context, *redis.Conn) error {
	return func(ctx context.Context, conn *redis.Conn) error { return conn.Do(ctx, args...).Err() }
}

// write is the default script of an errorCase. Its first statement creates a key.
const write = "redis.call('SET', KEYS[1], 1)\n"

// An errorCase is an error that a script can get. The script has the keys {a}1 and {a}2.
type errorCase struct {
	name       string
	provoke    func(*errorFixture)
	source     string // default: write
	scriptOnly bool   // RESTORE would succeed
	want       Class
	// The error contains one of these alternatives, which are separated by "|". They show
	// that the intended error was provoked.
	text string
}

// run runs the script alone and in a list, because dispatch.lua has a path for each.
// It then runs the script as an acquire that begins with RESTORE. Each step has its own
// connection, because the server closes the connection after some errors.
func (c errorCase) run(f *errorFixture) {
	if c.source == "" {
		c.source = write
	}
	if c.provoke != nil {
		c.provoke(f)
	}
	script := New("test.error", c.source+"\nreturn {1}")
	op := Op{Script: script, Keys: []string{"{a}1", "{a}2"}}
	for _, ops := range [][]Op{{op}, {op, op}} {
		for _, reply := range awaitReplies(f.T, f.newSender(script).Start(ops...)) {
			c.check(f.T, reply.Err)
		}
	}
	if c.source == write && !c.scriptOnly {
		s := f.newSender(script)
		s.restorer.state.Store(restoreUsable)
		s.restorer.streak.Store(firstStreak)
		op.Script, op.Args = script.WithRestore(script), []any{int64(600_000), "owner", 0}
		c.check(f.T, awaitReplies(f.T, s.Start(op))[0].Err)
		if s.restorer.inUse() {
			f.Error("got no refusal of RESTORE")
		}
	}
	if n, _ := f.server.Do(f.Context(), "EXISTS", "{a}1").Int(); c.source == write && n != 0 {
		f.Error("the script wrote despite the error")
	}
}

func (c errorCase) check(t *testing.T, err error) {
	t.Helper()
	t.Log(err)
	if err == nil || !regexp.MustCompile(c.text).MatchString(err.Error()) {
		t.Fatalf("got %v, want an error that matches %q", err, c.text)
	}
	if got := ClassOf(err); got != c.want || IsUnrecognized(err) {
		t.Errorf("%v: got class %d (unrecognized: %v), want the known class %d", err, got, IsUnrecognized(err), c.want)
	}
}

const denied = "NOPERM|The user executing the script|ACL failure in script"

// Each case provokes an error on a real server, and checks that it is recognized and has
// the right class. It does so for a single operation, a batch and, where it applies, an
// acquire by RESTORE. If the error precedes the script's first write, no key is created.
func TestRealServerErrorsAreClassified(t *testing.T) {
	t.Parallel()
	type fixture = *errorFixture
	for _, c := range []errorCase{
		{name: "no password", want: Refused, text: "NOAUTH", provoke: func(f fixture) { f.config("requirepass", "secret") }},
		{name: "wrong password", want: Refused, text: "WRONGPASS", provoke: func(f fixture) { f.restrict("resetpass", ">other") }},
		{name: "unexpected password", want: Refused, text: "without any password", provoke: func(f fixture) {
			f.options.OnConnect = sendOnConnect("AUTH", "secret")
		}},
		{name: "missing database", want: Refused, text: "DB index", provoke: func(f fixture) { f.options.DB = 99 }},
		{name: "forbidden EVALSHA", scriptOnly: true, want: Refused, text: "NOPERM", provoke: func(f fixture) { f.restrict("-evalsha") }},
		{name: "forbidden key", want: Refused, text: "NOPERM", provoke: func(f fixture) { f.restrict("resetkeys", "~other") }},
		{name: "forbidden command", scriptOnly: true, want: Refused, text: denied, provoke: func(f fixture) { f.restrict("-set") }},
		{name: "forbidden undeclared key", want: Refused, text: denied, source: "redis.call('GET', 'other')",
			provoke: func(f fixture) { f.restrict("resetkeys", "~{a}*") }},
		{name: "forbidden channel", want: Refused, text: denied, source: "redis.call('PUBLISH', 'news', 1)",
			provoke: func(f fixture) { f.restrict("resetchannels") }},
		{name: "renamed EVALSHA", scriptOnly: true, want: Refused, text: "unknown command", provoke: func(f fixture) {
			f.server = redistest.Start(f, "--rename-command", "EVALSHA", "")
		}},
		{name: "renamed command", scriptOnly: true, want: Refused, text: "[Uu]nknown.* command", provoke: func(f fixture) {
			f.server = redistest.Start(f, "--rename-command", "SET", "")
		}},
		{name: "command not for scripts", want: Refused, text: "not allowed", source: "redis.call('SUBSCRIBE', 'news')"},
		{name: "missing argument", want: Refused, text: "rong number of arg", source: "redis.call('GET')"},
		{name: "nil argument", want: Refused, text: "must be strings", source: "redis.call('GET', false)"},
		{name: "unknown option", want: Refused, text: "syntax", source: "redis.call('SET', KEYS[1], 1, 'NEW')"},
		{name: "wrong type", want: Refused, text: "WRONGTYPE", source: write + "redis.call('HLEN', KEYS[1])"},
		{name: "not an integer", want: Refused, text: "not an integer", source: write + "redis.call('INCRBY', KEYS[1], 'x')"},
		{name: "not a float", want: Refused, text: "float", source: "redis.call('ZADD', KEYS[1], 'x', 'y')"},
		{name: "not a range", want: Refused, text: "float", source: "redis.call('ZRANGEBYSCORE', KEYS[1], 'x', 'y')"},
		{name: "overflow", want: Refused, text: "overflow", source: write + "redis.call('INCRBY', KEYS[1], '9223372036854775807')"},
		{name: "invalid TTL", want: Refused, text: "expire time", source: "redis.call('SET', KEYS[1], 1, 'PX', 0)"},
		{name: "Lua arithmetic on nil", want: Refused, text: "arithmetic", source: "local n = 1 + tonumber('x')"},
		{name: "Lua bad argument", want: Refused, text: "bad argument", source: "tonumber(string.match(nil, 'x'))"},
		{name: "Lua stack limit", want: Refused, text: "unpack", source: "unpack({}, 1, 100000)"},
		{name: "out of memory", want: Refused, text: "OOM", provoke: func(f fixture) { f.config("maxmemory", "1") }},
		{name: "failed save", want: Refused, text: "MISCONF", provoke: func(f fixture) {
			if err := os.MkdirAll(filepath.Join(f.server.Dir(), "dump.rdb", "x"), 0o700); err != nil {
				f.Fatal(err)
			}
			f.config("save", "3600 1")
			f.do("BGSAVE")
			f.await("rdb_last_bgsave_status:err", "INFO", "persistence")
		}},

		{name: "replica", want: NotExecuted, text: "READONLY", provoke: (*errorFixture).follow},
		{name: "stale replica", want: NotExecuted, text: "MASTERDOWN", provoke: func(f fixture) {
			f.config("replica-serve-stale-data", "no")
			f.follow()
		}},
		{name: "redirecting replica", want: NotExecuted, text: "READONLY", provoke: func(f fixture) {
			if f.server.Do(f.Context(), "CLIENT", "CAPA", "redirect").Err() != nil {
				f.Skip("only Valkey replies REDIRECT, and only to RESTORE")
			}
			f.options.OnConnect = sendOnConnect("CLIENT", "CAPA", "redirect")
			f.follow()
		}},
		{name: "too few replicas", want: NotExecuted, text: "NOREPLICAS", provoke: func(f fixture) {
			redistest.NeedRedis(f, 7, 0, "scripts ignore min-replicas-to-write")
			f.config("min-replicas-to-write", "1")
		}},
		{name: "loading", want: NotExecuted, text: "LOADING", provoke: func(f fixture) {
			redistest.Long(f)
			f.config("rdbcompression", "no")
			// While it loads, Redis serves its clients after every two megabytes.
			f.do("EVAL", "for i = 1, 40 do redis.call('SETRANGE', i, 2 ^ 21, 'x') end return 1", 0)
			f.do("SAVE")
			if err := f.server.Spawn("--key-load-delay", "400000"); err != nil {
				f.Fatal(err)
			}
			f.await("LOADING", "GET", "x")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(&errorFixture{T: t, server: redistest.Start(t)})
		})
	}
}

// A script that does not end makes the server reply BUSY to others, until it is killed.
// Their operations are NotExecuted, and the killed script's own operation is Unknown.
func TestBusyIsNotExecutedAndAKilledScriptIsUnknown(t *testing.T) {
	t.Parallel()
	f := &errorFixture{T: t, server: redistest.Start(t, "--lua-time-limit", "10")}
	endless := New("test.endless", "while true do end")
	call := f.newSender(endless).Start(op(endless, "key"))
	f.await("BUSY", "GET", "key")
	errorCase{want: NotExecuted, text: "BUSY"}.run(f)
	f.do("SCRIPT", "KILL")
	errorCase{want: Unknown, text: "killed"}.check(t, awaitReplies(t, call)[0].Err)
}

// A cluster that is down or does not serve the script's slot yields NotExecuted. An
// undeclared key in a slot that is not served interrupts the script after a write, which
// is Unknown. Selecting another database is Refused.
func TestErrorsOfAClusterNodeAreClassified(t *testing.T) {
	t.Parallel()
	type fixture = *errorFixture
	for _, c := range []errorCase{
		{name: "cluster down", want: NotExecuted, text: "CLUSTERDOWN", provoke: (*errorFixture).takeClusterDown},
		{name: "cluster down but readable", want: NotExecuted, text: "down and", provoke: func(f fixture) {
			f.config("cluster-allow-reads-when-down", "yes")
			f.takeClusterDown()
		}},
		{name: "slot not served", want: NotExecuted, text: "CLUSTERDOWN", provoke: func(f fixture) {
			f.config("cluster-require-full-coverage", "no")
			f.loseSlot("a")
		}},
		{name: "undeclared key not served", want: Unknown, text: "non local|not served", source: write + "redis.call('GET', 'other')",
			provoke: func(f fixture) {
				f.config("cluster-require-full-coverage", "no")
				f.loseSlot("other")
			}},
		{name: "another database", want: Refused, text: "SELECT|DB index", provoke: func(f fixture) { f.options.DB = 1 }},
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			c.run(&errorFixture{T: t, server: redistest.StartClusterNode(t)})
		})
	}
}

// An error before the script starts is NotExecuted. An error that can interrupt it after
// a write is Unknown. A script with keys in two slots is Refused.
func TestErrorsOfAMigratingSlotAreClassified(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	target, source := cluster.Nodes[0], cluster.Nodes[1]
	const both = "redis.call('EXISTS', KEYS[1], KEYS[1] .. 'missing')"
	for i, c := range []struct {
		errorCase
		moved  int // how many of the script's two keys are on the target
		client string
	}{
		{errorCase{name: "split keys", want: NotExecuted, text: "TRYAGAIN|ASK"}, 1, "source"},
		{errorCase{name: "split keys on the target", want: NotExecuted, text: "TRYAGAIN"}, 1, "cluster"},
		{errorCase{name: "moved keys", want: NotExecuted, text: "ASK"}, 2, "source"},
		{errorCase{name: "not asking", want: NotExecuted, text: "MOVED"}, 2, "target"},
		{errorCase{name: "deleted key", want: Unknown, text: "non local",
			source: "redis.call('DEL', KEYS[1]) redis.call('GET', KEYS[1])"}, 0, "source"},
		{errorCase{name: "undeclared key", want: Unknown, text: "non local|rehashing", source: write + both}, 0, "source"},
		{errorCase{name: "undeclared key on the target", want: Unknown, text: "non local|rehashing", source: write + both}, 2, "cluster"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tag := ""
			for n := 0; tag == "" || keys.Slot(tag) < 8192; n++ { // the source has the upper half
				tag = fmt.Sprintf("{%d/%d}", i, n)
			}
			names := []string{tag + "1", tag + "2"}
			script := New("test.error", c.source+"\nreturn {1}")
			s := NewSender(map[string]redis.UniversalClient{
				"source": source.Client(t), "target": target.Client(t), "cluster": cluster.Client(t),
			}[c.client], NewProgram(script))
			t.Cleanup(s.Close)
			if err := errors.Join(
				source.Do(t.Context(), "MSET", names[0], 0, names[1], 0).Err(),
				cluster.BeginMove(t.Context(), keys.Slot(tag), source, target),
				cluster.MoveKeys(t.Context(), source, target, names[:c.moved]...),
			); err != nil {
				t.Fatal(err)
			}
			c.check(t, awaitReplies(t, s.Start(Op{Script: script, Keys: names}))[0].Err)
		})
	}
	t.Run("keys in two slots", func(t *testing.T) {
		reply := awaitReplies(t, newSender(t, cluster.Client(t)).Start(Op{Script: set, Keys: []string{"a", "b"}, Args: []any{1}}))[0]
		errorCase{want: Refused, text: "CROSSSLOT"}.check(t, reply.Err)
	})
}

// An error reply with an unfamiliar text, from a script or a proxy, may follow a write.
// It is unrecognized and Unknown, and counts as a reply and not as a lost connection.
func TestUnrecognizedErrorIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	wantUnrecognized := func(t *testing.T, err error) {
		t.Helper()
		if !IsUnrecognized(err) || ClassOf(err) != Unknown || !isReply(err) || ConnectionLost(err) {
			t.Errorf("got %v of class %d, want an unrecognized reply of class Unknown", err, ClassOf(err))
		}
	}
	t.Run("from the script", func(t *testing.T) {
		f := &errorFixture{T: t, server: redistest.Start(t)}
		script := New("test.error", write+"return redis.error_reply('ERR a new message')")
		wantUnrecognized(t, awaitReplies(t, f.newSender(script).Start(op(script, "key")))[0].Err)
	})
	// twemproxy replies with an error of its own if the server fails after the script was
	// forwarded.
	t.Run("from a proxy", func(t *testing.T) {
		f := &errorFixture{T: t, server: redistest.Start(t, "--lua-time-limit", "10")}
		rdb := redistest.NewTwemproxyClient(redistest.StartTwemproxy(t, "", f.server))
		defer rdb.Close()
		rdb.Options().ReadTimeout = redistest.HangTimeout
		script := New("test.error", write+"while true do end")
		s := newBatchingSender(rdb, NewProgram(script))
		defer s.Close()
		call := s.Start(op(script, "key"))
		f.await("BUSY", "GET", "key")
		f.server.Kill()
		wantUnrecognized(t, awaitReplies(t, call)[0].Err)
	})
}

// An error that a script returns on purpose must not count as unrecognized. Every literal
// error_reply in the repository's Lua files, has a class other than Unknown. The
// exceptions are witness.lua and keep.lua, whose errors follow an acquire that has to be
// rolled back.
func TestErrorsOfTheScriptsAreRecognized(t *testing.T) {
	t.Parallel()
	root, found := os.DirFS("../.."), 0
	pattern := regexp.MustCompile(`error_reply\((?:'([^']*)'|"([^"]*)")`)
	err := fs.WalkDir(root, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".lua") {
			return err
		}
		source, err := fs.ReadFile(root, path)
		followsAcquire := filepath.Base(path) == "witness.lua" || filepath.Base(path) == "keep.lua"
		for _, match := range pattern.FindAllStringSubmatch(string(source), -1) {
			found++
			if text := match[1] + match[2]; ClassOf(newReplyError(text)) == Unknown && !followsAcquire {
				t.Errorf("%s: got class Unknown for %q, want it in permanentReplies", path, text)
			}
		}
		return err
	})
	if err != nil || found == 0 {
		t.Fatalf("got %d errors in scripts and %v, want some", found, err)
	}
}

// An error that a script caught has the class of its text, and loses the prefix that
// Redis 6.2 adds. Errors of the Redis client have their own classes.
func TestErrorsFromScriptsAndTheClientAreClassified(t *testing.T) {
	for text, want := range map[string]Class{
		"LOADING Redis is loading the dataset in memory":                                   NotExecuted,
		"BUSY Redis is busy running a script":                                              NotExecuted,
		"CLUSTERDOWN The cluster is down":                                                  NotExecuted,
		"TRYAGAIN Multiple keys request during rehashing of slot":                          NotExecuted,
		"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.": NotExecuted,
		"MOVED 3999 127.0.0.1:6381":                                                        NotExecuted,
		"ASK 3999 127.0.0.1:6381":                                                          NotExecuted,
		"NOSCRIPT No matching script.":                                                     NotExecuted,
		"ERR Script attempted to access a non local key in a cluster node":                 Unknown,
		"ERR Lua script attempted to access a non local key in a cluster node":             Unknown, // Redis 6.2
		"READONLY You can't write":                                                         NotExecuted,
		"NOREPLICAS Not enough good replicas to write.":                                    NotExecuted,
		"ERR max number of clients reached":                                                NotExecuted,
		"NOPERM no":                                                                        Refused,
		"WRONGTYPE no":                                                                     Refused,
		"OOM command not allowed":                                                          Refused,
		"MISCONF no":                                                                       Refused,
	} {
		if got := ClassOf(newReplyError(text)); got != want {
			t.Errorf("%s: got class %d, want %d", text, got, want)
		}
		if got := newReplyError("@user_script: 6: -" + text).Error(); got != text {
			t.Errorf("got text %q, want %q", got, text)
		}
	}
	for err, want := range map[error]Class{
		nil: OK, io.EOF: Unknown, errUnexpectedReply: Unknown, errors.New("other"): Unknown,
		redis.ErrClosed: Refused, redis.ErrPoolTimeout: NotExecuted,
	} {
		if got := ClassOf(err); got != want {
			t.Errorf("%v: got class %d, want %d", err, got, want)
		}
	}
	stopped := redistest.Start(t)
	stopped.Kill()
	refused := redistest.NewClient(&redis.Options{Addr: stopped.Addr(), MaxRetries: -1})
	defer refused.Close()
	if got := ClassOf(refused.Ping(t.Context()).Err()); got != NotExecuted {
		t.Errorf("dial error: got class %d, want NotExecuted", got)
	}
}

// A script that returns nothing has been executed, so its error must not be a refusal.
func TestANilReplyIsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	silent := New("test.silent", "redis.call('INCR', KEYS[1])")
	onEachServer(t, func(t *testing.T, rdb redis.UniversalClient) {
		s := newBatchingSender(rdb, NewProgram(add, silent))
		t.Cleanup(s.Close)
		for _, ops := range [][]Op{{op(silent, "{tag}n")}, {op(add, "{tag}n", "x"), op(silent, "{tag}n"), op(add, "{tag}n", "x")}} {
			for i, reply := range awaitReplies(t, s.Start(ops...)) {
				if ops[i].Script == silent && ClassOf(reply.Err) != Unknown {
					t.Errorf("%d of %d: got %v %v of class %d, want Unknown", i+1, len(ops), reply.Values, reply.Err, ClassOf(reply.Err))
				}
			}
		}
	})
}

// No reply from an incompatible server causes a panic, or yields integers from nothing.
func FuzzMalformedRepliesBecomeErrors(f *testing.F) {
	f.Add(int64(1), "x", 2)
	f.Add(int64(1)<<32, "x", 3)
	f.Fuzz(func(t *testing.T, n int64, s string, size int) {
		replies := []any{nil, n, s, []any{}, []any{n}, []any{s, n}, []any{[]any{n}, s}, []any{[]any{s}, nil}, errUnexpectedReply}
		for _, reply := range replies {
			items := make([]item, 1+size>>2&1)
			for i := range items {
				items[i] = item{op: &Op{Script: []*Script{add, release}[size>>3&1]}, reply: &Reply{}} // without or with a Batch variant
			}
			deliverRuns(items, reply)
			for _, it := range items {
				if _, err := it.reply.Ints(1 + size&3); err == nil && len(it.reply.Values) == 0 {
					t.Errorf("%v: got integers from an empty reply, want an error", reply)
				}
			}
		}
	})
}
