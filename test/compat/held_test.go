package compat_test

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// A deposit adds 1 to the balance under the lock key. It calls afterRead between its read and its write.
type deposit func(key string, afterRead func()) error

// The changelog moves a program from sqlstore.Transact to fencesql in two deploys. During each, a
// holder loses its lock between its read and its write, and one of the other version follows it.
func TestTheTwoDeploysFromHeldLoseNoUpdate(t *testing.T) {
	t.Parallel()
	old := compiled(t, release(t, lastWithHeld), "deposit")
	for _, server := range []struct {
		driver, source string
		dialect        sqlstore.Dialect
	}{
		{"pgx", "postgres://postgres@" + testserver.StartPostgres(t).Addr + "/postgres?sslmode=disable", sqlstore.PostgreSQL},
		{"mysql", "root@tcp(" + testserver.StartMariaDB(t).Addr + ")/test", sqlstore.MySQL},
	} {
		t.Run(server.driver, func(t *testing.T) {
			db, err := sql.Open(server.driver, server.source)
			noError(t, err)
			defer db.Close()
			noError(t, sqlstore.Migrate(t.Context(), db, server.dialect))
			for _, statement := range []string{fencesql.Migration(fencesql.Dialect(server.dialect)), "CREATE TABLE account AS SELECT 0 AS balance"} {
				_, err := db.Exec(statement)
				noError(t, err)
			}
			client, err := pawl.New(sqlstore.New(db, server.dialect), &pawl.Options{TTL: time.Hour})
			noError(t, err)
			defer client.Close()

			styles := map[string]deposit{
				"held":   releasedDeposit(old.path, server.driver, server.source, "held"),
				"both":   releasedDeposit(old.path, server.driver, server.source, "both"),
				"fenced": fencedDeposit(client, fencesql.New(db, fencesql.Dialect(server.dialect))),
			}
			for _, c := range []struct {
				first, next string
				balance     int
			}{
				{"held", "both", 2}, {"both", "held", 2}, // the first deploy
				{"both", "fenced", 2}, {"fenced", "both", 2}, // the second
				{"fenced", "held", 1}, // so one deploy is not enough
			} {
				_, err := db.Exec("UPDATE account SET balance = 0")
				noError(t, err)

				key := c.first + " " + c.next
				next := make(chan error, 1)
				noError(t, styles[c.first](key, func() {
					state, err := client.Inspect(t.Context(), key)
					noError(t, err)
					noError(t, client.ForceRelease(t.Context(), key, state.Holders[0].ID, "test"))
					if c.balance == 1 {
						next <- styles[c.next](key, func() {})
						return
					}
					go func() { next <- styles[c.next](key, func() {}) }()
					time.Sleep(500 * time.Millisecond) // if nothing stops the next holder, it reads meanwhile
				}))
				noError(t, <-next)

				var balance int
				noError(t, db.QueryRow("SELECT balance FROM account").Scan(&balance))
				if balance != c.balance {
					t.Errorf("%s, then %s: got a balance of %d, want %d", c.first, c.next, balance, c.balance)
				}
			}
		})
	}
}

func releasedDeposit(program, driver, source, style string) deposit {
	return func(key string, afterRead func()) error {
		cmd := exec.Command(program, driver, source, key, style)
		cmd.Stderr = os.Stderr
		in, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		out, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		if bufio.NewScanner(out).Scan() {
			afterRead()
		}
		in.Close()
		return cmd.Wait()
	}
}

func fencedDeposit(client *pawl.Client, guard *fencesql.Guard) deposit {
	return func(key string, afterRead func()) error {
		return guard.Transact(context.Background(), client.Mutex(key), func(ctx context.Context, tx *sql.Tx) error {
			var balance int
			if err := tx.QueryRowContext(ctx, "SELECT balance FROM account").Scan(&balance); err != nil {
				return err
			}
			afterRead()
			_, err := tx.ExecContext(ctx, fmt.Sprint("UPDATE account SET balance = ", balance+1))
			return err
		})
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
