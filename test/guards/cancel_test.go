package stores_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestOnlyATransactionThatEndedEarlyWarnsOfUnguardedWrites(t *testing.T) {
	source := "root@tcp(" + testserver.StartMariaDB(t).Addr + ")/test"
	d := ready(t, &database{dialect: fencesql.MySQL, open: func() *sql.DB { return connect(t, "mysql", source) }})
	db := d.open()
	client := memoryClient(t)

	for name, transact := range map[string]func(context.Context, *sql.DB, func(*sql.Tx) error) error{
		"Transact": func(ctx context.Context, db *sql.DB, write func(*sql.Tx) error) error {
			return fencesql.New(db, fencesql.MySQL).Transact(ctx, client.Mutex("k"), func(_ context.Context, tx *sql.Tx) error { return write(tx) })
		},
		"Guard": func(ctx context.Context, db *sql.DB, write func(*sql.Tx) error) error {
			return fencesql.New(db, fencesql.MySQL).Do(ctx, "r", pawl.Token{Key: "k", Number: 1}, func(ctx context.Context) error {
				tx, _ := fencesql.TxFromContext(ctx)
				return write(tx)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			warns := func(err error) bool { return strings.Contains(fmt.Sprint(err), "may have been") }
			ctx, cancel := context.WithCancel(t.Context())
			err := transact(ctx, db, func(tx *sql.Tx) error {
				defer cancel()
				return d.append(ctx, tx, name, "x")
			})
			if written := d.read(t, db, name); !errors.Is(err, context.Canceled) || warns(err) || written != nil {
				t.Errorf("after a cancellation: got %v and the data %q, want only the context's error", err, written)
			}

			changeSchema := func(tx *sql.Tx) error {
				_, err := tx.Exec("CREATE TABLE " + testserver.Unique() + " (n int)")
				return err
			}
			if err := transact(t.Context(), db, changeSchema); !warns(err) {
				t.Errorf("after an implicit commit: got %v, want the warning", err)
			}
			if err := transact(t.Context(), db, (*sql.Tx).Commit); !warns(err) {
				t.Errorf("after an explicit commit: got %v, want the warning", err)
			}

			ctx, cancel = context.WithCancel(t.Context())
			cancelling := sql.OpenDB(cancellingConnector{db.Driver(), source, cancel})
			defer cancelling.Close()
			if err := transact(ctx, cancelling, changeSchema); !warns(err) || ctx.Err() == nil || errors.Is(err, context.Canceled) {
				t.Errorf("after an implicit commit and a cancellation (%v): got %v, want the warning alone", ctx.Err(), err)
			}
		})
	}
}

// On PostgreSQL no savepoint is checked, so the commit is the first to see the cancellation.
func TestACommitAfterACancellationReturnsTheContextsError(t *testing.T) {
	db := connect(t, "pgx", "postgres://postgres@"+testserver.StartPostgres(t).Addr+"/postgres?sslmode=disable")
	_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL))
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err = fencesql.New(db, fencesql.PostgreSQL).Do(ctx, "r", pawl.Token{Key: "k", Number: 1}, func(context.Context) error {
		cancel()
		polltest.Until(t, "database/sql has rolled back", func() bool { return db.Stats().InUse == 0 })
		return nil
	})
	if !errors.Is(err, context.Canceled) || !errors.Is(err, sql.ErrTxDone) {
		t.Errorf("got %v, want the context's error and ErrTxDone", err)
	}
}

// A cancellingConnector calls cancel as soon as the database has responded to RELEASE SAVEPOINT.
type cancellingConnector struct {
	driver driver.Driver
	source string
	cancel func()
}

func (c cancellingConnector) Driver() driver.Driver { return c.driver }

func (c cancellingConnector) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.driver.Open(c.source)
	return cancellingConn{conn, c.cancel}, err
}

type cancellingConn struct {
	driver.Conn
	cancel func()
}

func (c cancellingConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if strings.HasPrefix(query, "RELEASE SAVEPOINT") {
		defer c.cancel()
	}
	return c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
}
