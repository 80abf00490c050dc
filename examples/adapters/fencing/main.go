// Fencing: a table that refuses whoever has lost the lock, and does not know it yet.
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

// Each process adds 1 to the balance again and again. It needs a Redis, and the path of a database that all share.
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
	time.Sleep(10 * time.Millisecond) // the process may stand still here for longer than its lease
	if err := save(ctx, db, balance+1); err != nil {
		return err
	}
	log.Print("balance ", balance+1)
	return nil
}

var errOvertaken = errors.New("somebody has had the lock since")

var errNoToken = errors.New("there is no fencing token in ctx")

// read shows the table the token before it reads: from then on nobody writes who had the lock before.
func read(ctx context.Context, db *sql.DB) (balance int, err error) {
	token, ok := holdfast.FencingToken(ctx)
	if !ok {
		return 0, errNoToken
	}
	err = db.QueryRowContext(ctx, `UPDATE accounts SET token = ? WHERE id = 1 AND token <= ? RETURNING balance`, token, token).Scan(&balance)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, errOvertaken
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
	return errOvertaken
}
