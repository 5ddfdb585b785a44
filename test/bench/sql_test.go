package bench_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"path/filepath"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

func openDB(t testing.TB, driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxIdleConns(contenders)
	t.Cleanup(func() { db.Close() })
	return db
}

func postgres(t testing.TB, addrs []string) *sql.DB {
	return openDB(t, "pgx", "postgres://postgres@"+addrs[0]+"/postgres?sslmode=disable")
}

func mysql(t testing.TB, addrs []string) *sql.DB {
	return openDB(t, "mysql", "root@tcp("+addrs[0]+")/test?interpolateParams=true")
}

func sqlite(t testing.TB, paths []string) *sql.DB {
	return openDB(t, "sqlite", "file:"+paths[0]+"?_pragma=busy_timeout(5000)&_pragma=journal_mode(wal)&_pragma=synchronous(full)")
}

// withTables creates pawl's tables and the table for rowLock, and returns addrs.
func withTables(t testing.TB, open func(testing.TB, []string) *sql.DB, d sqlstore.Dialect, addrs ...string) []string {
	db := open(t, addrs)
	if err := sqlstore.Migrate(t.Context(), db, d); err != nil {
		t.Fatal(err)
	}
	if _, err := db.ExecContext(t.Context(), "CREATE TABLE hand (name varchar(200) PRIMARY KEY, owner varchar(40), expires timestamp)"); err != nil {
		t.Fatal(err)
	}
	return addrs
}

func startPostgres(t testing.TB) []string {
	return withTables(t, postgres, sqlstore.PostgreSQL, testserver.StartPostgres(t).Addr)
}

func startMySQL(t testing.TB) []string {
	return withTables(t, mysql, sqlstore.MySQL, testserver.StartMySQL(t).Addr)
}

func startSQLite(t testing.TB) []string {
	return withTables(t, sqlite, sqlstore.SQLite, filepath.Join(t.TempDir(), "locks.db"))
}

func newPawlOnPostgres(t testing.TB, addrs []string) *peer {
	return newPawlOn(t, pgnotify.New(postgres(t, addrs)))
}

func newPawlOnMySQL(t testing.TB, addrs []string) *peer {
	return newPawlOn(t, sqlstore.New(mysql(t, addrs), sqlstore.MySQL))
}

func newPawlOnSQLite(t testing.TB, paths []string) *peer {
	return newPawlOn(t, sqlstore.New(sqlite(t, paths), sqlstore.SQLite))
}

func newPostgresRow(t testing.TB, addrs []string) *peer {
	return rowLock(postgres(t, addrs), `INSERT INTO hand VALUES ($1, $2, now() + interval '30 seconds')
ON CONFLICT (name) DO UPDATE SET owner = excluded.owner, expires = excluded.expires WHERE hand.expires < now()`,
		"DELETE FROM hand WHERE name = $1 AND owner = $2")
}

func newMySQLRow(t testing.TB, addrs []string) *peer {
	return rowLock(mysql(t, addrs), "INSERT INTO hand VALUES (?, ?, now() + INTERVAL 30 SECOND)", "DELETE FROM hand WHERE name = ? AND owner = ?")
}

func newSQLiteRow(t testing.TB, paths []string) *peer {
	return rowLock(sqlite(t, paths), "INSERT INTO hand VALUES (?, ?, unixepoch() + 30)", "DELETE FROM hand WHERE name = ? AND owner = ?")
}

// rowLock returns a typical handwritten SQL lock, which is one row. It has no waiting, renewals or
// tokens.
func rowLock(db *sql.DB, insert, remove string) *peer {
	return &peer{name: "a row", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		owner := rand.Text()
		change := func(ctx context.Context, query string) error {
			result, err := db.ExecContext(ctx, query, key, owner)
			if err != nil {
				return err
			}
			if n, _ := result.RowsAffected(); n != 1 {
				return fmt.Errorf("%s is another's", key)
			}
			return nil
		}
		return func(ctx context.Context) error { return change(ctx, remove) }, 0, change(ctx, insert)
	}}
}

func newAdvisoryLock(t testing.TB, addrs []string) *peer {
	return sessionLock(postgres(t, addrs), "SELECT pg_advisory_lock(hashtextextended($1, 0))", "SELECT pg_advisory_unlock(hashtextextended($1, 0))")
}

func newGetLock(t testing.TB, addrs []string) *peer {
	return sessionLock(mysql(t, addrs), "DO GET_LOCK(?, -1)", "DO RELEASE_LOCK(?)")
}

// sessionLock returns a lock that the server keeps in memory, and that lasts at most as long as its
// connection.
func sessionLock(db *sql.DB, take, free string) *peer {
	return &peer{name: "a session's lock", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		conn, err := db.Conn(ctx)
		if err != nil {
			return nil, 0, err
		}
		if _, err := conn.ExecContext(context.WithoutCancel(ctx), take, key); err != nil {
			conn.Close()
			return nil, 0, err
		}
		return func(ctx context.Context) error {
			defer conn.Close()
			_, err := conn.ExecContext(ctx, free, key)
			return err
		}, 0, nil
	}}
}
