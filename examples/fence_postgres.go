// A fenced transaction in PostgreSQL, with database/sql. See docs/fencing.md.
//
// Usage: go run fence_postgres.go postgresql://USER@HOST/DATABASE TEXT
package main

import (
	"context"
	"database/sql"
	"log"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"

	"pawl.invalid/pawl"
)

func insert(ctx context.Context, db *sql.DB, lock *pawl.Lock, text string) error {
	// Both statements must use tx. Those of db are transactions of their own.
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // It has no effect after the commit.
	_, err = tx.ExecContext(ctx, "SELECT fence('report', $1, $2)", lock.Token(), lock.HolderToken())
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
		return insert(ctx, db, lock, text)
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
