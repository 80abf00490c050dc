package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"math"
	"path/filepath"
	"sync"
	"testing"

	"modernc.org/sqlite"

	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// A hookedDatabase is a SQLite file that calls afterDebit once, after the first statement that
// returns no rows. In a transfer, that is between the debit and the credit.
type hookedDatabase struct {
	path       string
	afterDebit func(context.Context) error
	once       sync.Once
}

func (d *hookedDatabase) Driver() driver.Driver { return &sqlite.Driver{} }

func (d *hookedDatabase) Connect(context.Context) (driver.Conn, error) {
	conn, err := d.Driver().Open(d.path + "?_pragma=busy_timeout(10000)")
	return hookedConn{conn, d}, err
}

type hookedConn struct {
	driver.Conn
	database *hookedDatabase
}

func (c hookedConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
	if err == nil {
		c.database.once.Do(func() { err = c.database.afterDebit(ctx) })
	}
	return result, err
}

// openAccounts returns a new database, and a second handle that calls afterDebit.
func openAccounts(t *testing.T, afterDebit func(context.Context) error) (db, hooked *sql.DB) {
	path := filepath.Join(t.TempDir(), "accounts.db")
	db, err := open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	hooked = sql.OpenDB(&hookedDatabase{path: path, afterDebit: afterDebit})
	t.Cleanup(func() { _, _ = hooked.Close(), db.Close() })
	return db, hooked
}

func wantTransferred(t *testing.T, db *sql.DB, amount int) {
	t.Helper()
	for id, want := range map[string]int{"checking": -amount, "savings": amount} {
		var got int
		if err := db.QueryRow(`SELECT balance FROM accounts WHERE id = ?`, id).Scan(&got); err != nil || got != want {
			t.Errorf("the balance of %s: got %d, %v, want %d", id, got, err, want)
		}
	}
}

func TestTransferMovesTheMoneyExactlyWhenItReportsSuccess(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		db, hooked := openAccounts(t, s.Work)
		err := transfer(t.Context(), s.Client, hooked, "checking", "savings", 10)
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		if err == nil {
			wantTransferred(t, db, 10)
		} else {
			wantTransferred(t, db, 0)
		}
	})
}

func TestTransferChangesNothingIfEitherAccountHasALaterHolder(t *testing.T) {
	for _, id := range []string{"checking", "savings"} {
		db, _ := openAccounts(t, nil)
		if _, err := db.Exec(`UPDATE accounts SET token = ? WHERE id = ?`, int64(math.MaxInt64), id); err != nil {
			t.Fatal(err)
		}
		if err := transfer(t.Context(), holdfasttest.NewClient(t), db, "checking", "savings", 10); !errors.Is(err, errStaleToken) {
			t.Errorf("a later holder of %s: got %v, want %v", id, err, errStaleToken)
		}
		wantTransferred(t, db, 0)
	}
}

// The tokens of two locks can be equal, so one of them starts far ahead of the clock.
func TestTransferStoresTheTokenOfEachAccount(t *testing.T) {
	db, _ := openAccounts(t, nil)
	client, rdb := newClient(t)
	if err := rdb.Set(t.Context(), "redisson_lock_token:{lock:accounts:savings}", int64(1)<<52, 0).Err(); err != nil {
		t.Fatal(err)
	}
	if err := transfer(t.Context(), client, db, "checking", "savings", 10); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"checking", "savings"} {
		want, err := client.FencedLock("lock:accounts:" + id).LastToken(t.Context())
		if err != nil || want <= math.MaxInt32 {
			t.Fatalf("the last token of %s: got %d, %v, want one that needs a BIGINT", id, want, err)
		}
		var got int64
		if err := db.QueryRow(`SELECT token FROM accounts WHERE id = ?`, id).Scan(&got); err != nil || got != want {
			t.Errorf("the stored token of %s: got %d, %v, want %d", id, got, err, want)
		}
	}
}

func TestTransferToTheSameAccountCreatesNoMoney(t *testing.T) {
	db, _ := openAccounts(t, nil)
	if err := transfer(t.Context(), holdfasttest.NewClient(t), db, "checking", "checking", 10); err != nil {
		t.Errorf("got %v, want nil", err)
	}
	wantTransferred(t, db, 0)
}
