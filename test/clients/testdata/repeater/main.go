// Repeater repeats a transaction for a costedLibrary. Its argument is sql, pgx or mysql.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/memory"
)

const update = "UPDATE counter SET value = value + 1"

// A transact runs one transaction, which is a plain one if locks is nil.
type transact func(ctx context.Context, locks *pawl.Multi) error

func main() {
	client := must(pawl.New(memory.New(nil), &pawl.Options{TTL: time.Hour, Wait: time.Hour, MaxHold: time.Hour}))
	run := open(os.Args[1], os.Getenv("DATABASE_URL"))
	for {
		var keys, count int
		must(fmt.Scanln(&keys, &count))
		locks := multiOf(client, keys)
		for range count {
			if err := run(context.Background(), locks); err != nil {
				log.Fatal(err)
			}
		}
		fmt.Println("done")
	}
}

func multiOf(client *pawl.Client, keys int) *pawl.Multi {
	if keys == 0 {
		return nil
	}
	var locks []*pawl.Lock
	for i := range keys {
		locks = append(locks, client.Mutex(fmt.Sprint("key/", i)))
	}
	return client.Multi(locks...)
}

func open(library, source string) transact {
	switch library {
	case "pgx":
		return native(must(pgxpool.New(context.Background(), source+"?pool_max_conns=1")))
	case "mysql":
		address := must(url.Parse(source))
		return standard(must(sql.Open("mysql", "root@tcp("+address.Host+")"+address.Path)), fencesql.MySQL)
	}
	return standard(must(sql.Open("pgx", source)), fencesql.PostgreSQL)
}

func standard(db *sql.DB, dialect fencesql.Dialect) transact {
	db.SetMaxOpenConns(1)
	work := func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, update)
		return err
	}
	return func(ctx context.Context, locks *pawl.Multi) error {
		if locks != nil {
			return fencesql.New(db, dialect).TransactMulti(ctx, locks, work)
		}
		tx := must(db.BeginTx(ctx, nil))
		return errors.Join(work(ctx, tx), tx.Commit())
	}
}

func native(pool *pgxpool.Pool) transact {
	work := func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, update)
		return err
	}
	return func(ctx context.Context, locks *pawl.Multi) error {
		if locks != nil {
			return fencesql.NewPgx(pool).TransactMulti(ctx, locks, work)
		}
		tx := must(pool.Begin(ctx))
		return errors.Join(work(ctx, tx), tx.Commit(ctx))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
