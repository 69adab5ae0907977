// A fenced transaction in PostgreSQL, with database/sql. See docs/develop/fencing.md.
//
// Usage: go run fence_postgres.go postgresql://USER@HOST/DATABASE TEXT
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib"

	"pawl.invalid/pawl"
)

const fence = "SELECT fence('report', $1, $2)"

// isTransient reports whether err is a serialization failure, a deadlock or a lock timeout.
func isTransient(err error) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && (e.Code == "40001" || e.Code == "40P01" || e.Code == "55P03")
}

func insert(ctx context.Context, db *sql.DB, lock *pawl.Lock, text string) error {
	// The claim is needed once per grant.
	if _, err := db.ExecContext(ctx, fence, lock.Token(), lock.HolderToken()); err != nil {
		return err
	}
	// The next two statements must use tx. On db, each would be a separate transaction.
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // It has no effect after the commit.
	_, err = tx.ExecContext(ctx, fence, lock.Token(), lock.HolderToken())
	if err != nil {
		return err
	}
	if _, err = tx.ExecContext(ctx, "INSERT INTO reports VALUES ($1)", text); err != nil {
		return err
	}
	return tx.Commit()
}

func run(url, text string) error {
	db, err := sql.Open("pgx", url)
	if err != nil {
		return err
	}
	defer db.Close()
	client, err := pawl.Connect(pawl.Config{})
	if err != nil {
		return err
	}
	defer client.Close()
	return client.WithLock(context.Background(), "report", func(ctx context.Context, lock *pawl.Lock) error {
		for { // ctx is cancelled when the lock is lost.
			if err := insert(ctx, db, lock, text); !isTransient(err) {
				return err
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: fence_postgres URL TEXT")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
