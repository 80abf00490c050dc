package adapters

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"database/sql"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/go-co-op/gocron/v2"
	"github.com/golang-migrate/migrate/v4"
	"github.com/golang-migrate/migrate/v4/database/sqlite"
	"github.com/golang-migrate/migrate/v4/source/iofs"
	"github.com/pressly/goose/v3"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// newInstances returns three clients of one server, simulating three processes.
func newInstances(t *testing.T) (clients []*holdfast.Client) {
	server := redistest.Start(t)
	for range 3 {
		rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
		client, err := holdfast.New(rdb)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = client.Close(), rdb.Close() })
		clients = append(clients, client)
	}
	return clients
}

// runSchedulers runs a job every 500 ms on three schedulers whose clocks are skewed in
// steps of 60 ms. It returns the tick number of each run.
func runSchedulers(t *testing.T, option func(i int) gocron.SchedulerOption) (runs []string) {
	t.Helper()
	const tick = 500 * time.Millisecond
	var mu sync.Mutex
	first := time.Now().Truncate(tick).Add(3 * tick)
	for i := range 3 {
		s, err := gocron.NewScheduler(option(i))
		if err != nil {
			t.Fatal(err)
		}
		skew := time.Duration(i) * 60 * time.Millisecond
		_, err = s.NewJob(gocron.DurationJob(tick), gocron.NewTask(func() {
			mu.Lock()
			defer mu.Unlock()
			runs = append(runs, fmt.Sprint(time.Since(first.Add(skew-tick/4))/tick))
		}), gocron.WithName("report"), gocron.WithStartAt(gocron.WithStartDateTime(first.Add(skew))))
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		defer func() { _ = s.Shutdown() }()
	}
	time.Sleep(time.Until(first) + 7*tick + tick/2) // a skipped run cannot be awaited
	mu.Lock()
	defer mu.Unlock()
	return runs
}

func wantEachTickOnce(t *testing.T, runs []string) {
	t.Helper()
	seen := map[string]bool{}
	for _, tick := range runs {
		if seen[tick] {
			t.Errorf("tick %s was run again: %v", tick, runs)
		}
		seen[tick] = true
	}
	if len(runs) < 6 {
		t.Errorf("got runs %v, want at least 6", runs)
	}
}

func TestGocronLockerRunsEachTickOnce(t *testing.T) {
	clients := newInstances(t)
	wantEachTickOnce(t, runSchedulers(t, func(i int) gocron.SchedulerOption {
		return gocron.WithDistributedLocker(Jobs{clients[i], 250 * time.Millisecond})
	}))
}

func TestGocronElectorRunsEachTickOnce(t *testing.T) {
	clients := newInstances(t)
	ctx, cancel := context.WithCancel(t.Context())
	var candidates sync.WaitGroup
	defer candidates.Wait()
	defer cancel()
	wantEachTickOnce(t, runSchedulers(t, func(i int) gocron.SchedulerOption {
		leader := new(Leader)
		candidates.Go(func() {
			if err := leader.Campaign(ctx, clients[i].RLock("lock:leader")); err != nil {
				t.Error(err)
			}
		})
		return gocron.WithDistributedElector(leader)
	}))
}

// An issuer signs every request after a delay.
type issuer struct{ issued atomic.Int32 }

func (*issuer) IssuerKey() string { return "test" }

func (i *issuer) Issue(_ context.Context, request *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	i.issued.Add(1)
	time.Sleep(20 * time.Millisecond) // let the other instances contend
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), DNSNames: request.DNSNames, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(90 * 24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, request.PublicKey, key)
	return &certmagic.IssuedCertificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})}, err
}

// Three instances request the same certificates, and each is issued once.
func TestCertmagicIssuesEachCertificateOnce(t *testing.T) {
	const names = 5
	files, ca := &certmagic.FileStorage{Path: t.TempDir()}, new(issuer)
	var all sync.WaitGroup
	for _, client := range newInstances(t) {
		storage := Certificates{files, client.NamedLocks()}
		var config *certmagic.Config
		cache := certmagic.NewCache(certmagic.CacheOptions{GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return config, nil }})
		defer cache.Stop()
		config = certmagic.New(cache, certmagic.Config{Storage: storage, Issuers: []certmagic.Issuer{ca}})
		for n := range names {
			all.Go(func() {
				if err := config.ObtainCertSync(t.Context(), fmt.Sprintf("host%d.example.com", n)); err != nil {
					t.Error(err)
				}
			})
		}
	}
	all.Wait()
	if n := ca.issued.Load(); n != names {
		t.Errorf("got %d certificates issued, want %d", n, names)
	}
}

// A remoteStorage stands in for a database, whose writes a context can interrupt.
type remoteStorage struct{ certmagic.Storage }

func (s remoteStorage) Store(ctx context.Context, key string, _ []byte) error {
	return s.Delete(ctx, key)
}

func (remoteStorage) Delete(ctx context.Context, _ string) error {
	if _, ok := ctx.Deadline(); !ok {
		return errors.New("the write has no timeout")
	}
	return ctx.Err()
}

func TestCertmagicWritesHaveATimeoutAndIgnoreACancellation(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	cancel()
	storage := Certificates{Storage: remoteStorage{}}
	for _, ctx := range []context.Context{ctx, t.Context()} {
		if err := errors.Join(storage.Store(ctx, "key", nil), storage.Delete(ctx, "key")); err != nil {
			t.Errorf("got %v, want nil", err)
		}
	}
}

// migrations are steps that fail if they are applied twice.
var migrations = fstest.MapFS{
	"1_a.up.sql": {Data: []byte("CREATE TABLE a (id INTEGER);")},
	"2_b.up.sql": {Data: []byte("CREATE TABLE b (id INTEGER);")},
	"3_c.up.sql": {Data: []byte("CREATE TABLE c (id INTEGER);")},
}

func TestGolangMigrateMigratesOnOnlyOneInstance(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	var migrated atomic.Int32
	var all sync.WaitGroup
	for _, client := range newInstances(t) {
		source, err := iofs.New(migrations, ".")
		if err != nil {
			t.Fatal(err)
		}
		db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(10000)")
		if err != nil {
			t.Fatal(err)
		}
		driver, err := sqlite.WithInstance(db, &sqlite.Config{})
		if err != nil {
			t.Fatal(err)
		}
		m, err := migrate.NewWithInstance("files", source, "sqlite", Migrations{driver, client.NamedLocks(), "lock:migrations"})
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			switch err := m.Up(); {
			case err == nil:
				migrated.Add(1)
			case !errors.Is(err, migrate.ErrNoChange):
				t.Error(err)
			}
			_, _ = m.Close()
		})
	}
	all.Wait()
	if n := migrated.Load(); n != 1 {
		t.Errorf("%d instances have migrated, want 1", n)
	}
}

func TestGooseAppliesEachMigrationOnce(t *testing.T) {
	steps := fstest.MapFS{}
	for name, file := range migrations {
		steps[name[:3]+".sql"] = &fstest.MapFile{Data: append([]byte("-- +goose Up\n"), file.Data...)}
	}
	path := filepath.Join(t.TempDir(), "test.db")
	var done atomic.Int32
	var all sync.WaitGroup
	for _, client := range newInstances(t) {
		db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(10000)")
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		provider, err := goose.NewProvider(goose.DialectSQLite3, db, steps, goose.WithLocker(Goose{client.NamedLocks(), "lock:migrations"}))
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			results, err := provider.Up(context.WithoutCancel(t.Context()))
			if err != nil {
				t.Error(err)
			}
			done.Add(int32(len(results)))
		})
	}
	all.Wait()
	if n := done.Load(); n != int32(len(steps)) {
		t.Errorf("%d steps were done, want %d", n, len(steps))
	}
}
