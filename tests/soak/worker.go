package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
)

// workerVariable makes this program a worker; its value is the workerConfig.
const workerVariable = "HOLDFAST_SOAK_WORKER"

// A workerConfig is the configuration that the controller passes to a worker.
type workerConfig struct {
	Name       string // also of its links; a replacement keeps it
	Generation int    // the number of killed predecessors
	Seed       uint64
	History    string // the path of the history
	Topology   string
	Addrs      []string          // a server, a cluster's nodes or the sentinels
	Links      map[string]string // a server's address -> that of the proxy in front of it
	Register   string
	Watchdog   time.Duration
	Failover   bool           // the round is a failover round
	Acks       int            // for WithReplicaAcks
	Delay      time.Duration  // for WithRecoveryDelay
	Grace      time.Duration  // see round.Grace
	Traced     bool           // its clients export spans
	Killable   bool           // it may be killed
	Load       map[string]int // callers by workload
}

const (
	masterName     = "holdfast" // the name that redistest's sentinels use
	readTimeout    = 300 * time.Millisecond
	user, password = "locker", "soak"
)

// failoverTimeout replaces readTimeout in a failover round, and WAIT gets half of it.
// With so many servers on a busy machine, a shorter one leaves time for nothing but
// dialing.
const failoverTimeout = time.Second

// A worker is one client in a process of its own.
type worker struct {
	config   workerConfig
	recorder *recorder
	client   *holdfast.Client   // the first of the clients
	clients  []*holdfast.Client // one, or one for each server of a quorum
	rdbs     []redis.UniversalClient
	register register
	log      logOutput
	exporter exporter
	heap     int64           // in use before the first acquire
	stopping <-chan struct{} // closed when the round ends
	ctx      context.Context // canceled when the round ends

	acquired, held atomic.Int64
}

// runWorker is a worker's main function. The controller sends the commands "stop",
// "sweep" and "close", and those of hostFaults, on standard input. The end of that input
// means that the controller has died.
func runWorker(text string) error {
	signal.Ignore(syscall.SIGINT) // the controller handles Ctrl-C
	logging.Disable()
	var config workerConfig
	if err := json.Unmarshal([]byte(text), &config); err != nil {
		return err
	}
	history, err := openRecorder(config.History)
	if err != nil {
		return err
	}
	stop, sweeping, closing := make(chan struct{}), make(chan struct{}), make(chan struct{})
	w := &worker{config: config, recorder: history, stopping: stop}
	w.exporter.worker = w
	go w.readCommands(stop, sweeping, closing) // ends the process when standard input ends

	baseline := runtime.NumGoroutine()
	if err := w.open(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w.ctx = ctx
	go func() { <-stop; cancel() }()
	go w.reportProgress() // until the process ends
	go w.recordFreezes()  // until the process ends
	w.run()
	fmt.Println("quiet")
	<-sweeping
	w.sweep()
	fmt.Println("swept")
	<-closing
	err = errors.Join(w.close(baseline), history.close())
	fmt.Println("closed")
	if err != nil {
		return err
	}
	select {} // stay alive while the controller checks for leaked connections
}

func (w *worker) readCommands(stop, sweeping, closing chan struct{}) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		switch lines.Text() {
		case "stop":
			close(stop)
		case "sweep":
			close(sweeping)
		case "close":
			close(closing)
		case "block logger":
			w.log.Lock()
		case "unblock logger":
			w.log.Unlock()
		default:
			var delay int64
			if _, err := fmt.Sscanf(lines.Text(), "delay exports %d", &delay); err != nil {
				fatal(fmt.Errorf("command %q: %w", lines.Text(), err))
			}
			w.exporter.delay.Store(delay)
		}
	}
	os.Exit(0)
}

// open creates the clients, which connect through the links, and the register's client,
// which connects directly.
func (w *worker) open() error {
	w.register = register{redis.NewClient(&redis.Options{Addr: w.config.Register, ReadTimeout: 30 * time.Second})}
	w.rdbs = w.newRedisClients()
	opts := []holdfast.Option{
		holdfast.WithWatchdogTimeout(w.config.Watchdog), holdfast.WithLogger(slog.New(slog.NewTextHandler(&w.log, nil))),
		holdfast.WithReplicaAcks(w.config.Acks), holdfast.WithRecoveryDelay(w.config.Delay),
	}
	if w.config.Grace != 0 {
		opts = append(opts, holdfast.WithFailoverGrace(max(w.config.Grace, 0)))
	}
	if w.config.Traced {
		opts = append(opts, holdfast.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(&w.exporter))))
	}
	for _, rdb := range w.rdbs {
		w.observe(rdb)
		client, err := holdfast.New(rdb, opts...)
		if err != nil {
			return err
		}
		w.clients = append(w.clients, client)
	}
	w.client = w.clients[0]
	w.connect()
	w.heap = heapInUse()
	return nil
}

// observe adds the observer to a client. With either option, the library bypasses the
// hooks of a cluster client, but all commands pass those of its nodes.
func (w *worker) observe(rdb redis.UniversalClient) {
	o := &observer{recorder: w.recorder, worker: w.config.Name, killable: w.config.Killable,
		acks: w.config.Acks, delay: w.config.Delay}
	if cluster, ok := rdb.(*redis.ClusterClient); ok && (o.acks > 0 || o.delay > 0) {
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(o.hook()) })
		return
	}
	rdb.AddHook(o.hook())
}

// connect opens each client's first connection, with a short timeout because faults may
// be active. On a busy machine, the first caller's dial would otherwise look like a
// stall.
func (w *worker) connect() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	for _, rdb := range w.rdbs {
		ping := func(ctx context.Context, server *redis.Client) error { return server.Ping(ctx).Err() }
		if cluster, ok := rdb.(*redis.ClusterClient); ok {
			_ = cluster.ForEachMaster(ctx, ping)
		} else {
			_ = rdb.Ping(ctx).Err()
		}
	}
}

// newRedisClients returns the go-redis clients for the topology.
func (w *worker) newRedisClients() []redis.UniversalClient {
	timeout := readTimeout
	if w.config.Failover {
		timeout = failoverTimeout
	}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if link := w.config.Links[addr]; link != "" {
			addr = link
		}
		dialer := net.Dialer{Timeout: timeout}
		return dialer.DialContext(ctx, network, addr)
	}
	switch w.config.Topology {
	case "cluster":
		return []redis.UniversalClient{redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: w.config.Addrs, Username: user, Password: password, Dialer: dial, ReadTimeout: timeout, PoolSize: 20,
		})}
	case "sentinel":
		return []redis.UniversalClient{redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: masterName, SentinelAddrs: w.config.Addrs, Username: user, Password: password,
			Dialer: dial, ReadTimeout: timeout, PoolSize: 20,
		})}
	}
	var rdbs []redis.UniversalClient // standalone: one server; quorum: five
	for _, addr := range w.config.Addrs {
		rdbs = append(rdbs, redis.NewClient(&redis.Options{
			Addr: addr, Username: user, Password: password, Dialer: dial, ReadTimeout: timeout, PoolSize: 20,
		}))
	}
	return rdbs
}

// run runs the workloads until the round ends and every call has returned.
func (w *worker) run() {
	w.recorder.add(event{Kind: kindStart, Time: now(), Worker: w.config.Name})
	var group sync.WaitGroup
	for _, load := range workloads {
		for i := range w.config.Load[load.name] {
			id := fmt.Sprintf("%s.%d/%s-%d", w.config.Name, w.config.Generation, load.name, i)
			c := &caller{worker: w, id: id, index: i, rng: randomStream(w.config.Seed, id)}
			group.Go(func() {
				for !w.isStopping() {
					load.iterate(c)
				}
			})
		}
	}
	group.Wait()
}

func (w *worker) isStopping() bool {
	select {
	case <-w.stopping:
		return true
	default:
		return false
	}
}

// reportProgress sends the number of acquires, and of the locks that manyLocksWorkload
// holds, to the controller twice a second.
func (w *worker) reportProgress() {
	for range time.Tick(500 * time.Millisecond) {
		fmt.Println("acquired", w.acquired.Load(), "held", w.held.Load())
	}
}

func fatal(err error) {
	fmt.Fprintln(os.Stderr, "soak:", err)
	os.Exit(1)
}
