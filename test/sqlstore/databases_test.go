package sqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

// A database is a database on a server, or an SQLite file, with pawl's tables.
type database struct {
	dialect sqlstore.Dialect
	notify  bool                 // waiters are woken by NOTIFY
	server  *testserver.Database // nil for a file
	name    string               // the database's name on the server, or the file's path
	driver  string
	source  func(addr string) string
	own     func(*testing.T) *database // starts the same kind of database on a server that the test may crash
	t       *testing.T
}

func (d *database) addr() string {
	if d.server == nil {
		return ""
	}
	return d.server.Addr
}

// open returns a new connection pool, as a separate process would have.
func (d *database) open() *sql.DB { return d.connect(d.addr()) }

// connect is like open, but connects to addr, such as a proxy's address.
func (d *database) connect(addr string) *sql.DB { return connect(d.t, d.driver, d.source(addr)) }

// in returns a copy of d whose connections are closed when t ends.
func (d *database) in(t *testing.T) *database {
	c := *d
	c.t = t
	return &c
}

// backend returns a pgnotify backend if d.notify is set, and otherwise a sqlstore backend.
func (d *database) backend(db *sql.DB) driver.Backend {
	if d.notify {
		return pgnotify.New(db)
	}
	return sqlstore.New(db, d.dialect)
}

var databases atomic.Int32

// createDatabase creates a database, and returns its name. It closes admin.
func createDatabase(t *testing.T, admin *sql.DB, options string) string {
	defer admin.Close()
	name := fmt.Sprint("db", databases.Add(1))
	run(t, admin, "CREATE DATABASE "+name+" "+options)
	return name
}

func emptyPostgres(t *testing.T, server *testserver.Database, options string) string {
	return createDatabase(t, openPostgres(t, server, "postgres", ""), "TEMPLATE template0 "+options)
}

func postgres(t *testing.T) *database    { return onPostgres(t, testserver.SharedPostgres(t), "") }
func ownPostgres(t *testing.T) *database { return onPostgres(t, testserver.StartPostgres(t), "") }

func onPostgres(t *testing.T, server *testserver.Database, options string) *database {
	name := emptyPostgres(t, server, options)
	return ready(t, &database{dialect: sqlstore.PostgreSQL, server: server, name: name, own: ownPostgres, driver: "pgx", source: func(addr string) string {
		return "postgres://postgres@" + addr + "/" + name + "?sslmode=disable"
	}})
}

func postgresWithNotify(t *testing.T) *database {
	d := postgres(t)
	d.notify = true
	return d
}

// pgBouncer returns a PostgreSQL database behind its own PgBouncer, in transaction mode.
func pgBouncer(t *testing.T) *database {
	d := postgresWithNotify(t)
	direct := d.source
	d.server, d.own = testserver.StartPgBouncer(t, d.server), pgBouncer
	d.source = func(addr string) string { return direct(addr) + "&default_query_exec_mode=exec" }
	return d
}

func mariaDB(t *testing.T) *database    { return onMariaDB(t, testserver.SharedMariaDB(t)) }
func mySQL(t *testing.T) *database      { return onMariaDB(t, testserver.SharedMySQL(t)) }
func ownMariaDB(t *testing.T) *database { return onMariaDB(t, testserver.StartMariaDB(t)) }

func onMariaDB(t *testing.T, server *testserver.Database) *database {
	name := createDatabase(t, openMySQL(t, server, "test", ""), "")
	return ready(t, &database{dialect: sqlstore.MySQL, server: server, name: name, own: ownMariaDB, driver: "mysql", source: func(addr string) string {
		return "root@tcp(" + addr + ")/" + name + "?interpolateParams=true"
	}})
}

func sqliteFile(t *testing.T) *database {
	path := testserver.SQLiteFile(t)
	return ready(t, &database{dialect: sqlstore.SQLite, name: path, own: sqliteFile, driver: "sqlite", source: func(string) string {
		return "file:" + path + "?_pragma=busy_timeout(30000)&_pragma=journal_mode(wal)&_pragma=synchronous(normal)"
	}})
}

func connect(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxOpenConns(4)
	db.SetMaxIdleConns(4)
	t.Cleanup(func() { db.Close() })
	return db
}

// ready creates pawl's tables, and a table for test data. It migrates twice, which must be harmless.
func ready(t *testing.T, d *database) *database {
	t.Helper()
	d.t = t
	db := d.open()
	defer db.Close()
	for range 2 {
		if err := sqlstore.Migrate(t.Context(), db, d.dialect); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := db.ExecContext(t.Context(), "CREATE TABLE entry (value varchar(100))"); err != nil {
		t.Fatal(err)
	}
	return d
}

// eachServer runs test on all databases that have a server.
func eachServer(t *testing.T, test func(t *testing.T, d *database)) {
	t.Parallel()
	on(t, "PostgreSQL", postgres, test)
	on(t, "MariaDB", mariaDB, test)
	on(t, "MySQL", mySQL, test)
}

// eachDatabase runs test on all databases.
func eachDatabase(t *testing.T, test func(t *testing.T, d *database)) {
	eachServer(t, test)
	on(t, "SQLite", sqliteFile, test)
}

// eachStore runs a whole suite in each dialect, and with package pgnotify. It runs only two suites at
// a time, because each runs many cases concurrently.
func eachStore(t *testing.T, test func(t *testing.T, d *database)) {
	var all sync.WaitGroup
	places := make(chan struct{}, 2)
	for name, start := range map[string]func(*testing.T) *database{
		"PostgreSQL": postgres, "MariaDB": mariaDB, "SQLite": sqliteFile, "Notify": postgresWithNotify, "PgBouncer": pgBouncer,
	} {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			t.Run(name, func(t *testing.T) { test(t, start(t)) })
		})
	}
	all.Wait()
}

// on runs test as a subtest with its own database. Such subtests run in parallel, because they mostly
// wait.
func on(t *testing.T, name string, start func(*testing.T) *database, test func(t *testing.T, d *database)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		test(t, start(t))
	})
}

var ids = driver.NewIdentity("test")

func mutex(key string, ttl time.Duration) driver.Claim {
	return driver.Claim{Key: key, ID: ids.Next(), Label: "test", Weight: 1, Capacity: 1, TTL: ttl}
}

func acquire(t *testing.T, b driver.Backend, c driver.Claim) driver.Claim {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g, err := b.Acquire(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	c.Grant = g
	return c
}

// eventually waits until query returns true.
func eventually(t *testing.T, db *sql.DB, query string, args ...any) {
	t.Helper()
	polltest.UntilNil(t, query, func() error {
		var ok bool
		if err := db.QueryRowContext(t.Context(), query, args...).Scan(&ok); err != nil || ok {
			return err
		}
		return errors.New("not true")
	})
}

// busyBehindTransaction checks that an acquire that a transaction blocks returns ErrHeld before its
// deadline. The backend uses up a fraction of the caller's timeout first, so if the machine stalls,
// this retries with a longer one.
func busyBehindTransaction(t *testing.T, b driver.Backend, key string) {
	t.Helper()
	var err error
	for limit, late := 300*time.Millisecond, true; late && limit < time.Minute; limit *= 3 {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = b.Acquire(ctx, mutex(key, time.Minute))
		late = err != nil && driver.Late(ctx) != nil
		cancel()
		if !late && errors.Is(err, driver.ErrHeld) {
			return
		}
	}
	t.Fatalf("behind a transaction: got %v, want ErrHeld before the deadline", err)
}
