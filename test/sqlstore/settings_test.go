package sqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/blocker"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

func TestSettingsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	server := testserver.StartPostgres(t)
	for i, row := range []struct{ database, session string }{
		{"", "default_transaction_isolation=serializable"},
		{"", "default_transaction_isolation=repeatable%20read"},
		{"", "lock_timeout=1"},
		{"", "synchronous_commit=off&timezone=Pacific/Chatham&enable_tidscan=off"},
		{"", "default_query_exec_mode=simple_protocol&bytea_output=escape"},
		{"ENCODING LATIN1", "client_encoding=UTF8"},
		{"ENCODING SQL_ASCII", ""},
	} {
		t.Run(row.database+" "+row.session, func(t *testing.T) {
			name := fmt.Sprint("row", i)
			run(t, openPostgres(t, server, "postgres", ""), "CREATE DATABASE "+name+" TEMPLATE template0 "+row.database)
			underSetting(t, sqlstore.PostgreSQL, func() *sql.DB { return openPostgres(t, server, name, row.session) })
		})
	}
	t.Run("Encodings", func(t *testing.T) { encodingsShareARow(t, server) })
	t.Run("SlowCommit", func(t *testing.T) { aSlowCommitIsNoHolder(t, server) })
	t.Run("Operations", func(t *testing.T) { operationsOfPostgreSQL(t, server) })
}

func TestSettingsOfMySQL(t *testing.T) {
	t.Parallel()
	for _, kind := range []struct {
		name, isolation, own string
		start                func(testing.TB, ...string) *testserver.Database
	}{
		{"MariaDB", "tx_isolation", "sql_mode='ORACLE'", testserver.StartMariaDB},
		{"MySQL", "transaction_isolation", "sql_require_primary_key=1", testserver.StartMySQL},
	} {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			server := kind.start(t)
			for i, session := range []string{
				"interpolateParams=true",
				"autocommit=0",
				"autocommit=0&" + kind.isolation + "='SERIALIZABLE'",
				kind.isolation + "='READ-COMMITTED'",
				kind.isolation + "='READ-UNCOMMITTED'",
				"sql_mode='ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES'&interpolateParams=true",
				"charset=latin1&clientFoundRows=true&time_zone=" + url.QueryEscape("'+12:45'"),
				"sql_safe_updates=1&default_storage_engine=MyISAM",
				kind.own,
			} {
				t.Run(session, func(t *testing.T) {
					name := fmt.Sprint("row", i)
					run(t, openMySQL(t, server, "test", ""), "CREATE DATABASE "+name)
					underSetting(t, sqlstore.MySQL, func() *sql.DB { return openMySQL(t, server, name, session) })
				})
			}
			t.Run("Operations", func(t *testing.T) { operationsOfMySQL(t, server) })
		})
	}
}

func TestSettingsOfSQLite(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds")
	}
	t.Parallel()
	for _, setting := range []string{"_pragma=busy_timeout(0)", "_pragma=journal_mode(wal)", "_pragma=journal_mode(truncate)&_txlock=immediate"} {
		t.Run(setting, func(t *testing.T) {
			source := "file:" + t.TempDir() + "/locks.db?_pragma=synchronous(off)&" + setting
			underSetting(t, sqlstore.SQLite, func() *sql.DB { return connect(t, "sqlite", source) })
		})
	}
}

func openPostgres(t *testing.T, server *testserver.Database, name, session string) *sql.DB {
	if session != "" {
		session = "&" + session
	}
	return connect(t, "pgx", "postgres://postgres@"+server.Addr+"/"+name+"?sslmode=disable"+session)
}

func openMySQL(t *testing.T, server *testserver.Database, name, session string) *sql.DB {
	return connect(t, "mysql", "root@tcp("+server.Addr+")/"+name+"?"+session)
}

func run(t *testing.T, db *sql.DB, statements ...string) {
	t.Helper()
	for _, s := range statements {
		if _, err := db.ExecContext(t.Context(), s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
}

// together runs f in n goroutines, and wants no error.
func together(t *testing.T, n int, f func(i int) error) {
	t.Helper()
	var all sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		all.Go(func() { errs[i] = f(i) })
	}
	all.Wait()
	want(t, "together", errors.Join(errs...), nil)
}

func want(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func try(t *testing.T, b driver.Backend, c driver.Claim) error {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := b.Acquire(ctx, c)
	return err
}

// cycles takes and releases one of 100 permits of key, ten times.
func cycles(t *testing.T, b driver.Backend, key string) error {
	for range 10 {
		c := mutex(key, time.Minute)
		c.Capacity = 100
		if err := errors.Join(try(t, b, c), b.Release(t.Context(), c)); err != nil {
			return err
		}
	}
	return nil
}

// underSetting is a short conformance run on an empty database.
func underSetting(t *testing.T, d sqlstore.Dialect, open func() *sql.DB) {
	const key = `büro '\ 鍵`
	ctx, db := t.Context(), open()
	together(t, 4, func(int) error { return sqlstore.Migrate(ctx, open(), d) })
	storetest.Run(t, func() driver.Backend { return sqlstore.New(open(), d) })
	together(t, 6, func(i int) error { return cycles(t, sqlstore.New(open(), d), fmt.Sprint("free", i/2)) })

	a, b := sqlstore.New(db, d), sqlstore.New(open(), d)
	first := acquire(t, b, mutex(key, time.Minute))
	want(t, "release", b.Release(ctx, first), nil)
	held := acquire(t, a, mutex(key, time.Minute))
	if held.Grant.Token <= first.Grant.Token {
		t.Errorf("token %d follows %d", held.Grant.Token, first.Grant.Token)
	}
	want(t, "a second holder", try(t, b, mutex(key, time.Minute)), driver.ErrHeld)
	var listed []string
	for h, err := range b.List(ctx, "bü") {
		want(t, "list", err, nil)
		listed = append(listed, h.Claim.Key)
	}
	if len(listed) != 1 || listed[0] != key {
		t.Errorf("listed %q, want %q", listed, key)
	}

	nothing := func(*sql.Tx) error { return nil }
	want(t, "a write", sqlstore.Transact(ctx, db, d, unaware{held}, nil, nothing), nil)
	want(t, "a write of a lease that has ended", sqlstore.Transact(ctx, db, d, ended{unaware{held}}, nil, nothing), driver.ErrLost)
	want(t, "force", b.Revoke(ctx, key, held.ID, driver.Notice{Force: true}), nil)
	want(t, "a write after a forced release", sqlstore.Transact(ctx, db, d, unaware{held}, nil, nothing), driver.ErrLost)
	if d == sqlstore.SQLite {
		return // one transaction writes at a time
	}

	held = acquire(t, a, mutex(key, time.Minute))
	want(t, "a long write", sqlstore.Transact(ctx, db, d, unaware{held}, nil, func(tx *sql.Tx) error {
		for _, s := range []string{"SAVEPOINT mine", "ROLLBACK TO SAVEPOINT mine"} {
			_, err := tx.ExecContext(ctx, s)
			want(t, s, err, nil)
		}
		_, err := a.Renew(ctx, held)
		want(t, "a renewal beside it", err, nil)
		want(t, "force beside it", b.Revoke(ctx, key, held.ID, driver.Notice{Force: true}), nil)
		want(t, "an acquire beside it", try(t, b, mutex(key, time.Minute)), driver.ErrHeld)
		if what, err := blocker.Find(ctx, b, key); what == "" {
			t.Errorf("the transaction is not found: %v", err)
		}
		return try(t, b, mutex("another", time.Minute))
	}), nil)
	if what, err := blocker.Find(ctx, b, key); what != "" || err != nil {
		t.Errorf("after the commit: got %q, %v, want no blocker", what, err)
	}
	acquire(t, b, mutex(key, time.Minute))
}

// An ended lease knows of its end before the database does.
type ended struct{ unaware }

func (ended) Check(time.Duration) error { return driver.ErrLost }
