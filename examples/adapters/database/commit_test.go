package database

// "make test-examples" builds this file and database.go with the library's dependencies,
// so neither may import a database driver or use another file of this package.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// A fakeServer stands in for PostgreSQL with pgx's driver, for one transaction. As in pgx,
// Commit stops waiting when the context of BeginTx is done, and the server still commits.
type fakeServer struct {
	beginTime, commitTime time.Duration

	ctx                   context.Context // of BeginTx
	committed, rolledBack atomic.Bool
}

func (s *fakeServer) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (s *fakeServer) Driver() driver.Driver                        { return nil }
func (s *fakeServer) Prepare(string) (driver.Stmt, error)          { return nil, errors.ErrUnsupported }
func (s *fakeServer) Begin() (driver.Tx, error)                    { return nil, errors.ErrUnsupported }
func (s *fakeServer) Close() error                                 { return nil }

func (s *fakeServer) BeginTx(ctx context.Context, _ driver.TxOptions) (driver.Tx, error) {
	s.ctx = ctx
	select {
	case <-time.After(s.beginTime):
		return s, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *fakeServer) Commit() error {
	done := make(chan struct{})
	time.AfterFunc(s.commitTime, func() {
		s.committed.Store(true)
		close(done)
	})
	select {
	case <-done:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *fakeServer) Rollback() error {
	s.rolledBack.Store(true)
	return nil
}

// transact calls InTransaction with work that ignores its context.
func (s *fakeServer) transact(ctx context.Context, lock holdfast.Lock, work func()) error {
	db := sql.OpenDB(s)
	defer db.Close()
	return InTransaction(ctx, lock, db, func(context.Context, *sql.Tx) error {
		work()
		return nil
	})
}

func (s *fakeServer) wantRollback(t *testing.T) {
	t.Helper()
	synctest.Wait() // database/sql rolls back in a goroutine
	if s.committed.Load() || !s.rolledBack.Load() {
		t.Errorf("got committed %v and rolled back %v, want only a rollback", s.committed.Load(), s.rolledBack.Load())
	}
}

// withLock runs test in virtual time.
func withLock(t *testing.T, test func(*testing.T, holdfast.Lock)) {
	synctest.Test(t, func(t *testing.T) { test(t, holdfasttest.NewClient(t).RLock("lock:account")) })
}

func TestACancellationDuringTheCommitDoesNotReleaseTheLock(t *testing.T) {
	withLock(t, func(t *testing.T, lock holdfast.Lock) {
		server, result := &fakeServer{commitTime: 2 * time.Second}, make(chan error, 1)
		request, disconnect := context.WithCancel(t.Context())
		go func() { result <- server.transact(request, lock, func() {}) }()
		time.Sleep(1500 * time.Millisecond) // beyond the protected first second
		disconnect()
		err := lock.Do(t.Context(), func(context.Context) error {
			if !server.committed.Load() {
				t.Error("the next holder got the lock before the commit, want it afterward")
			}
			return nil
		})
		if interrupted := <-result; err != nil || !errors.Is(interrupted, context.Canceled) {
			t.Errorf("got %v and then %v, want context.Canceled and nil", interrupted, err)
		}
	})
}

func TestADeadlineEndsTheWaitForTheLock(t *testing.T) {
	withLock(t, func(t *testing.T, lock holdfast.Lock) {
		holdfasttest.Busy(t, lock)
		request, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := new(fakeServer).transact(request, lock, func() { t.Error("the work ran") })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want DeadlineExceeded", err)
		}
	})
}

func TestALossBeforeTheCommitRollsBack(t *testing.T) {
	withLock(t, func(t *testing.T, lock holdfast.Lock) {
		server := new(fakeServer)
		err := server.transact(t.Context(), lock, func() { holdfasttest.Lose(t, lock) })
		if !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
		server.wantRollback(t)
	})
}

func TestAHungDatabaseTimesOutAndStartsTheLockDelay(t *testing.T) {
	for _, server := range []*fakeServer{{beginTime: time.Hour}, {commitTime: time.Hour}} {
		withLock(t, func(t *testing.T, lock holdfast.Lock) {
			start := time.Now()
			err := server.transact(t.Context(), lock, func() {})
			if got := time.Since(start); got != 30*time.Second || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v after %v, want DeadlineExceeded after 30s", err, got)
			}
			if locked, err := lock.IsLocked(t.Context()); !locked {
				t.Errorf("IsLocked: got false, %v, want true", err)
			}
		})
	}
}
