// Deposit adds 1 to a balance with the library of 0.22.0: deposit DRIVER SOURCE KEY STYLE. The style
// "held" protects the transaction with sqlstore.Held, and "both" adds the token check. It prints its
// lease's ID after its read, and then waits for the end of its input before it writes.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/sqlstore"
)

func main() {
	ctx, key := context.Background(), os.Args[3]
	db, dialect := must(sql.Open(os.Args[1], os.Args[2])), sqlstore.MySQL
	if os.Args[1] == "pgx" {
		dialect = sqlstore.PostgreSQL
	}
	client := must(pawl.New(sqlstore.New(db, dialect), &pawl.Options{TTL: time.Hour}))
	lease := must(client.Mutex(key).Acquire(ctx))
	defer lease.Release(ctx)

	must(0, sqlstore.Transact(ctx, db, dialect, lease, nil, func(tx *sql.Tx) error {
		if os.Args[4] == "both" {
			must(0, fencesql.Check(ctx, tx, fencesql.Dialect(dialect), key, lease.Token()))
		}
		var balance int
		must(0, tx.QueryRow("SELECT balance FROM account").Scan(&balance))
		fmt.Println(lease.ID())
		must(io.ReadAll(os.Stdin))
		_, err := tx.Exec(fmt.Sprint("UPDATE account SET balance = ", balance+1))
		return err
	}))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
