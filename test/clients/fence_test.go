package clients

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// emptyDatabase returns a new database, and its address for Python and Node. encoding is for PostgreSQL.
func emptyDatabase(t testing.TB, dialect fencesql.Dialect, encoding string) (*sql.DB, string) {
	open := func(driver, source string) *sql.DB {
		db, err := sql.Open(driver, source)
		must(t, err)
		t.Cleanup(func() { db.Close() })
		return db
	}
	name := testserver.Unique()
	switch dialect {
	case fencesql.PostgreSQL:
		server := "postgres://postgres@" + testserver.SharedPostgres(t).Addr + "/"
		_, err := open("pgx", server+"postgres").Exec("CREATE DATABASE " + name + " TEMPLATE template0 LOCALE 'C' ENCODING " + encoding)
		must(t, err)
		return open("pgx", server+name+"?client_encoding=UTF8"), server + name
	case fencesql.MySQL:
		addr := testserver.Shared(t, "MariaDB of the guards", func(t testing.TB) string {
			// As MySQL does, let a transaction with an old snapshot lock a newer row.
			return testserver.StartMariaDB(t, "--loose-innodb-snapshot-isolation=OFF").Addr
		})
		_, err := open("mysql", "root@tcp("+addr+")/").Exec("CREATE DATABASE " + name)
		must(t, err)
		return open("mysql", "root@tcp("+addr+")/"+name), "mysql://root@" + addr + "/" + name
	}
	path := t.TempDir() + "/data.db"
	return open("sqlite", path), path
}

// A fencer, fencer.py or fencer.mjs, reads one order a line. It resumes "handle", and guards
// "resource" in a transaction, or with "autocommit" in none. It commits even after an error, and
// prints the number of the order, and "accepted" or the error. With "snapshot" it first reads in the
// transaction, prints "has read", and waits for a line.
func TestGoAndThePackagesRefuseEachOthersLateWrites(t *testing.T) {
	t.Parallel()
	server := start(t, "mem://").URL
	for _, tt := range []struct {
		language, driver string
		dialect          fencesql.Dialect
		encoding         string
	}{
		{"python", "psycopg2", fencesql.PostgreSQL, "UTF8"},
		{"python", "psycopg", fencesql.PostgreSQL, "LATIN1"},
		{"python", "pymysql", fencesql.MySQL, ""},
		{"python", "sqlite3", fencesql.SQLite, ""},
		{"node", "pg", fencesql.PostgreSQL, "UTF8"},
		{"node", "pg", fencesql.PostgreSQL, "LATIN1"},
		{"node", "mysql2", fencesql.MySQL, ""},
		{"node", "node:sqlite", fencesql.SQLite, ""},
	} {
		t.Run(tt.driver+tt.encoding, func(t *testing.T) {
			t.Parallel()
			db, source := emptyDatabase(t, tt.dialect, tt.encoding)
			fencer, guard := startFencer(t, server, tt.language, tt.driver, tt.dialect, source), fencesql.New(db, tt.dialect)
			fenceInTurns(t, server, fencer, guard)
			if tt.dialect == fencesql.MySQL {
				fenceAfterARead(t, server, fencer, guard)
			}
		})
	}
}

func startFencer(t *testing.T, server, language, driver string, dialect fencesql.Dialect, source string) *script {
	var cmd *exec.Cmd
	if language == "node" {
		cmd = newest(t, node(t, "--no-warnings", "fencer.mjs"))
		cmd.Env = append(cmd.Env, "NODE_PATH="+npmPackage(t, "clients-users", ""))
	} else {
		cmd = python(t, debian, "fencer.py")
		if dialect != fencesql.SQLite {
			requireModule(t, driver)
		}
	}
	cmd.Args = append(cmd.Args, server, driver, string(dialect), source)
	return startScript(t, cmd)
}

// One upsert decides in SQL what to record. Whatever the row has, the result is that of fence.Mark.
func TestThePackagesRecordOnlyTheHighestToken(t *testing.T) {
	t.Parallel()
	server := start(t, "mem://").URL
	empty := func(dialect fencesql.Dialect) func(*testing.T) (*sql.DB, string) {
		return func(t *testing.T) (*sql.DB, string) { return emptyDatabase(t, dialect, "UTF8") }
	}
	for name, tt := range map[string]struct {
		dialect      fencesql.Dialect
		open         func(*testing.T) (*sql.DB, string)
		python, node string
	}{
		"PostgreSQL": {fencesql.PostgreSQL, empty(fencesql.PostgreSQL), "psycopg2", "pg"},
		"PgBouncer":  {fencesql.PostgreSQL, behindPgBouncer, "psycopg", "pg"},
		"MariaDB":    {fencesql.MySQL, empty(fencesql.MySQL), "pymysql", "mysql2"},
		"MySQL":      {fencesql.MySQL, onMySQL, "pymysql", "mysql2"},
		"SQLite":     {fencesql.SQLite, empty(fencesql.SQLite), "sqlite3", "node:sqlite"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, source := tt.open(t)
			_, err := db.Exec(fencesql.Migration(tt.dialect))
			must(t, err)
			for language, driver := range map[string]string{"python": tt.python, "node": tt.node} {
				t.Run(language, func(t *testing.T) {
					fenceEachMark(t, server, startFencer(t, server, language, driver, tt.dialect, source), db)
				})
			}
		})
	}
}

func behindPgBouncer(t *testing.T) (*sql.DB, string) {
	db, source := emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
	server := testserver.SharedPostgres(t)
	return db, strings.Replace(source, server.Addr, testserver.StartPgBouncer(t, server).Addr, 1)
}

// onMySQL returns a database of Oracle's MySQL. The other tests use MariaDB.
func onMySQL(t *testing.T) (*sql.DB, string) {
	addr := testserver.StartMySQL(t).Addr
	db, err := sql.Open("mysql", "root@tcp("+addr+")/test")
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db, "mysql://root@" + addr + "/test"
}

// fenceEachMark fences a writer's and a reader's token against marks below, at and above it.
func fenceEachMark(t *testing.T, server string, fencer *script, db *sql.DB) {
	orders := 0
	for _, shared := range []bool{false, true} {
		key := testserver.Unique()
		g, err := send(http.DefaultClient, server, "acquire", object{"key": key, "shared": shared, "ttl_ms": long})
		must(t, err)
		marks := []fence.Mark{{}, {Key: "other"}, {Key: key + " "}} // The first has no row.
		for i := range uint64(9) {
			marks = append(marks, fence.Mark{Key: key, Exclusive: g.Token - 1 + i/3, Shared: g.Token - 1 + i%3})
		}
		for _, before := range marks {
			resource := testserver.Unique()
			if before.Key != "" {
				_, err := db.Exec(fmt.Sprintf("INSERT INTO pawl_fence VALUES ('%s', '%s', %d, %d)", resource, before.Key, before.Exclusive, before.Shared))
				must(t, err)
			}
			must(t, json.NewEncoder(fencer.input).Encode(object{"handle": g.Handle, "resource": resource, "autocommit": false}))
			number := fmt.Sprintf("<%d> ", orders)
			orders++
			fencer.await(number)
			_, said, _ := strings.Cut(fencer.out.String(), number)

			want, rejection := before.Raise(resource, library.Token{Key: key, Number: g.Token, Shared: shared})
			if rejection != nil {
				want = before
			}
			var got fence.Mark
			must(t, db.QueryRow("SELECT lock_name, exclusive, shared FROM pawl_fence WHERE resource = '"+resource+"'").Scan(&got.Key, &got.Exclusive, &got.Shared))
			if got != want || strings.HasPrefix(said, "accepted") != (rejection == nil) {
				t.Errorf("token %d, shared %t, on %+v: got %+v and %q, want %+v and the error %v", g.Token, shared, before, got, said, want, rejection)
			}
		}
	}
}

// A user's cursor or function may fetch rows only if a statement begins with SELECT.
func TestThePackagesFallBackToSelect(t *testing.T) {
	t.Parallel()
	t.Run("python", func(t *testing.T) {
		requireModule(t, "psycopg")
		_, source := emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
		output(t, python(t, debian, "select_only.py", source))
	})
	t.Run("node", func(t *testing.T) {
		_, source := emptyDatabase(t, fencesql.PostgreSQL, "UTF8")
		cmd := node(t, "select-only.mjs", source)
		cmd.Env = append(cmd.Env, "NODE_PATH="+npmPackage(t, "clients-users", ""))
		output(t, cmd)
	})
}

func fenceInTurns(t *testing.T, server string, fencer *script, guard fence.Guard) {
	orders := 0
	for _, name := range []string{`a'b\'%s ? $1 %25`, "Müller", "🔒"} {
		for _, shared := range []bool{false, true} {
			key := testserver.Unique() + name
			g, err := send(http.DefaultClient, server, "acquire", object{"key": key, "shared": shared, "ttl_ms": long})
			must(t, err)
			there := func(resource, want string) {
				t.Helper()
				must(t, json.NewEncoder(fencer.input).Encode(object{"handle": g.Handle, "resource": resource, "autocommit": want == "no transaction"}))
				mark := fmt.Sprintf("<%d>", orders)
				orders++
				fencer.await(mark)
				if _, got, _ := strings.Cut(fencer.out.String(), mark); !strings.Contains(got, want) {
					t.Fatalf("%q: got %q, want %q", resource, got, want)
				}
			}
			here := func(resource string, token library.Token, want error) {
				t.Helper()
				if err := guard.Do(t.Context(), resource, token, func(context.Context) error { return nil }); !errors.Is(err, want) {
					t.Fatalf("%q with %v: got %v, want %v", resource, token, err, want)
				}
			}
			there(key, "accepted")
			here(key, library.Token{Key: key, Number: g.Token - 1}, fence.ErrStale)
			there(key, "no transaction")
			here(key, library.Token{Key: key, Number: g.Token + 1, Shared: true}, nil)
			there(key, map[bool]string{true: "accepted", false: "StaleTokenError"}[shared])
			here(key, library.Token{Key: key, Number: g.Token}, fence.ErrStale)
			for _, resource := range []string{key + " ", testserver.Unique()} { // Go makes these rows
				here(resource, library.Token{Key: key, Number: g.Token}, nil)
				there(resource, "accepted")
				here(resource, library.Token{Key: key, Number: g.Token + 1}, nil)
				there(resource, "StaleTokenError")
			}
			here(key+"2", library.Token{Key: "other", Number: 1}, nil)
			there(key+"2", "belongs to lock")
		}
	}
}

// On MySQL, the first read of a transaction fixes what its later plain reads see.
func fenceAfterARead(t *testing.T, server string, fencer *script, guard fence.Guard) {
	key := testserver.Unique()
	g, err := send(http.DefaultClient, server, "acquire", object{"key": key, "ttl_ms": long})
	must(t, err)
	raise := func(number uint64) {
		must(t, fence.Raise(library.ContextWithToken(t.Context(), library.Token{Key: key, Number: number}), guard, key))
	}
	raise(g.Token)
	must(t, json.NewEncoder(fencer.input).Encode(object{"handle": g.Handle, "resource": key, "autocommit": false, "snapshot": true}))
	fencer.await("has read\n")
	raise(g.Token + 1)
	fencer.proceed()
	fencer.await("has read\n<")
	if _, got, _ := strings.Cut(fencer.out.String(), "has read\n"); !strings.Contains(got, "StaleTokenError") {
		t.Errorf("with a snapshot from before the next holder: got %q, want a StaleTokenError", got)
	}
}
