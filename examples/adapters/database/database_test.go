package database

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func open(t *testing.T) *sql.DB {
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "test.db")+"?_pragma=busy_timeout(10000)")
	if err == nil {
		t.Cleanup(func() { _ = db.Close() })
		_, err = db.Exec(`CREATE TABLE runs (hour INTEGER PRIMARY KEY)`)
	}
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// wantRow checks that the table has a row exactly if the sample reported success.
func wantRow(t *testing.T, db *sql.DB, result error) {
	t.Helper()
	var exists bool
	if err := db.QueryRow(`SELECT EXISTS (SELECT 1 FROM runs)`).Scan(&exists); err != nil || exists != (result == nil) {
		t.Errorf("after the result %v, a row exists: got %v, %v, want %v", result, exists, err, result == nil)
	}
}

func insert(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, `INSERT INTO runs VALUES (1)`)
	return err
}

// For each timing of an outage, InTransaction returns the expected error, and the row
// exists only if that is nil.
func TestInTransactionCommitsExactlyWhenItReportsSuccess(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		db := open(t)
		err := InTransaction(t.Context(), s.Client.RLock("lock:account"), db, func(ctx context.Context, tx *sql.Tx) error {
			if err := insert(ctx, tx); err != nil {
				return err
			}
			return s.Work(ctx)
		})
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		wantRow(t, db, err)
	})
}

func TestInTransactionRollsBackWorkThatIgnoresALoss(t *testing.T) {
	db, lock := open(t), holdfasttest.NewClient(t).RLock("lock:account")
	err := InTransaction(t.Context(), lock, db, func(ctx context.Context, tx *sql.Tx) error {
		defer holdfasttest.Lose(t, lock)
		return insert(ctx, tx)
	})
	if !errors.Is(err, holdfast.ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
	wantRow(t, db, err)
}

// For each timing of an outage, RunHourly returns the expected error, and records the run
// only if that is nil.
func TestRunHourlyRecordsExactlyTheCompletedRuns(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		db := open(t)
		err := RunHourly(t.Context(), s.Client.RLock("lock:job"), db, time.Now(), s.Work)
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		wantRow(t, db, err)
	})
}

// The schedulers start during the recovery delay of first use. The first attempt at the
// job fails, and a flush follows the run, which a minimum hold time would not survive.
// The job runs twice in all: one failure, one success, and no repeat after the flush.
func TestRunHourlyCompletesOnceWithARecoveryDelay(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		server, db, scheduled := redistest.Start(t), open(t), time.Now()
		var attempts, failures atomic.Int32
		schedule := func() {
			rdb := redistest.NewClient(&redis.Options{Addr: server.Addr()})
			defer rdb.Close()
			client, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)),
				holdfast.WithWatchdogTimeout(5*time.Second), holdfast.WithRecoveryDelay(5*time.Second))
			if err != nil {
				t.Error(err)
				return
			}
			defer client.Close()
			err = RunHourly(t.Context(), client.RLock("lock:job"), db, scheduled, func(context.Context) error {
				time.Sleep(20 * time.Second)
				if attempts.Add(1) == 1 {
					return errors.New("the job failed")
				}
				return nil
			})
			if err != nil {
				failures.Add(1)
			}
		}
		var schedulers sync.WaitGroup
		for range 3 {
			schedulers.Go(schedule)
		}
		schedulers.Wait()
		if err := server.Do(t.Context(), "FLUSHALL").Err(); err != nil {
			t.Fatal(err)
		}
		schedule()
		if attempts.Load() != 2 || failures.Load() != 1 {
			t.Errorf("got %d attempts and %d errors, want 2 and 1", attempts.Load(), failures.Load())
		}
	})
}
