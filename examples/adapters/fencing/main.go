// Fencing: a table that rejects writes from a process that has lost its lock without
// noticing. Each process repeatedly deposits into an account in a shared SQLite database,
// and transfers the money to another one.
//
// This module needs Go 1.26 and a Redis server. From the repository root, run:
//
//	REDIS_URL=redis://localhost:6379 go -C examples/adapters run ./fencing /tmp/accounts.db
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/adapters/database"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil || len(os.Args) != 2 {
		log.Fatal("usage: REDIS_URL=redis://localhost:6379 fencing accounts.db")
	}
	rdb := redis.NewClient(options)
	defer rdb.Close()
	client, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	db, err := open(ctx, os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	for n := 1; ctx.Err() == nil; n++ {
		err := deposit(ctx, client, db, "checking")
		if err == nil && n%10 == 0 {
			err = transfer(ctx, client, db, "checking", "savings", 10)
		}
		if err != nil {
			log.Print(err)
		}
	}
}

const schema = `
	CREATE TABLE IF NOT EXISTS accounts (
		id TEXT PRIMARY KEY,
		balance BIGINT NOT NULL DEFAULT 0,
		token BIGINT NOT NULL DEFAULT 0
	);
	INSERT INTO accounts (id) VALUES ('checking'), ('savings') ON CONFLICT DO NOTHING`

func open(ctx context.Context, path string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(10000)")
	if err == nil {
		_, err = db.ExecContext(ctx, schema)
	}
	return db, err
}

// deposit adds 1 to an account, without a transaction.
func deposit(ctx context.Context, client *holdfast.Client, db *sql.DB, id string) error {
	account := client.FencedLock("lock:accounts:" + id)
	return account.Do(ctx, func(ctx context.Context) error {
		balance, err := read(ctx, db, account, id)
		if err != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond) // a pause here may outlast the lease
		// The token makes this write safe even after a loss, and an interruption would
		// leave its outcome unknown.
		if err := save(context.WithoutCancel(ctx), db, account, id, balance+1); err != nil {
			return err
		}
		log.Print("balance ", balance+1)
		return nil
	}, holdfast.WithDetachedWork())
}

// transfer moves money between two accounts. It changes neither if a later holder has taken
// over one of them.
func transfer(ctx context.Context, client *holdfast.Client, db *sql.DB, from, to string, amount int) error {
	source, target := client.FencedLock("lock:accounts:"+from), client.FencedLock("lock:accounts:"+to)
	return database.InTransaction(ctx, client.MultiLock(source, target), db, func(ctx context.Context, tx *sql.Tx) error {
		if err := add(ctx, tx, source, from, -amount); err != nil {
			return err
		}
		return add(ctx, tx, target, to, amount)
	})
}

// add changes the balance of an account whose lock is held.
func add(ctx context.Context, tx *sql.Tx, account *holdfast.FencedLock, id string, amount int) error {
	balance, err := read(ctx, tx, account, id)
	if err != nil {
		return err
	}
	return save(ctx, tx, account, id, balance+amount)
}

// A querier is a *sql.DB or a *sql.Tx.
type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

var errStaleToken = errors.New("stale fencing token: a later holder has taken over")

var errNoToken = errors.New("no fencing token in the context")

// read atomically stores the token and returns the balance of an existing account. From then
// on, the table rejects writes from earlier holders.
func read(ctx context.Context, db querier, account *holdfast.FencedLock, id string) (balance int, err error) {
	token, ok := account.Token(ctx)
	if !ok {
		return 0, errNoToken
	}
	err = db.QueryRowContext(ctx, `UPDATE accounts SET token = ? WHERE id = ? AND token <= ? RETURNING balance`, token, id, token).Scan(&balance)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, errStaleToken
	}
	return balance, err
}

// save writes the balance, unless a later holder of the lock has read it.
func save(ctx context.Context, db querier, account *holdfast.FencedLock, id string, balance int) error {
	token, ok := account.Token(ctx)
	if !ok {
		return errNoToken
	}
	result, err := db.ExecContext(ctx, `UPDATE accounts SET balance = ? WHERE id = ? AND token <= ?`, balance, id, token)
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); n == 1 || err != nil {
		return err
	}
	return errStaleToken
}
