// Fencing: a table that rejects writes from a process that has lost its lock without
// noticing. Each process repeatedly adds 1 to a balance in a shared SQLite database.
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
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	db, err := open(ctx, os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	account := client.FencedLock("lock:example:account", holdfast.WithRenewedLease(time.Second))
	for ctx.Err() == nil {
		if err := account.Do(ctx, func(ctx context.Context) error { return deposit(ctx, db) }); err != nil {
			log.Print(err)
		}
	}
}

func open(ctx context.Context, path string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", path+"?_pragma=busy_timeout(10000)")
	if err == nil {
		_, err = db.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance INTEGER, token INTEGER);
			INSERT INTO accounts VALUES (1, 0, 0) ON CONFLICT DO NOTHING`)
	}
	return db, err
}

func deposit(ctx context.Context, db *sql.DB) error {
	balance, err := read(ctx, db)
	if err != nil {
		return err
	}
	time.Sleep(10 * time.Millisecond) // a pause here may outlast the lease
	if err := save(ctx, db, balance+1); err != nil {
		return err
	}
	log.Print("balance ", balance+1)
	return nil
}

var errStaleToken = errors.New("stale fencing token: a later holder has taken over")

var errNoToken = errors.New("no fencing token in the context")

// read atomically stores the token and returns the balance. From then on, the table
// rejects writes from earlier holders.
func read(ctx context.Context, db *sql.DB) (balance int, err error) {
	token, ok := holdfast.FencingToken(ctx)
	if !ok {
		return 0, errNoToken
	}
	err = db.QueryRowContext(ctx, `UPDATE accounts SET token = ? WHERE id = 1 AND token <= ? RETURNING balance`, token, token).Scan(&balance)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, errStaleToken
	}
	return balance, err
}

// save writes the balance, unless a later holder of the lock has read it.
func save(ctx context.Context, db *sql.DB, balance int) error {
	token, ok := holdfast.FencingToken(ctx)
	if !ok {
		return errNoToken
	}
	result, err := db.ExecContext(context.WithoutCancel(ctx), `UPDATE accounts SET balance = ? WHERE id = 1 AND token <= ?`, balance, token)
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); n == 1 || err != nil {
		return err
	}
	return errStaleToken
}
