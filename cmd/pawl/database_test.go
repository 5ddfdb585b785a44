package main

import (
	"database/sql"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

func TestCommandsOnDatabases(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (dialect sqlstore.Dialect, full, empty string){
		"PostgreSQL": func(t *testing.T) (sqlstore.Dialect, string, string) {
			url := "postgres://postgres@" + testserver.SharedPostgres(t).Addr
			full := url + "/" + newPostgres(t) + "?sslmode=disable"
			createTables(t, sqlstore.PostgreSQL, "pgx", full)
			return sqlstore.PostgreSQL, full + "&pool_max_conns=4&search_path=public", url + "/postgres"
		},
		"MariaDB": func(t *testing.T) (sqlstore.Dialect, string, string) {
			addr, full := testserver.SharedMariaDB(t).Addr, newMariaDB(t)
			createTables(t, sqlstore.MySQL, "mysql", "root@tcp("+addr+")/"+full)
			return sqlstore.MySQL, "mysql://root@" + addr + "/" + full, "mysql://root@" + addr + "/mysql"
		},
		// The CLI creates its tables in a new file, but not in another application's database.
		"SQLite": func(t *testing.T) (sqlstore.Dialect, string, string) {
			dir := t.TempDir()
			others := filepath.Join(dir, "others.db")
			execute(t, "sqlite", others, "CREATE TABLE invoice (id INTEGER)")
			return sqlstore.SQLite, "sqlite://" + dir + "/new.db", "sqlite://" + others
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dialect, full, empty := start(t)
			testscript.Run(t, testscript.Params{
				Dir:                 "testdata/database",
				RequireExplicitExec: true,
				RequireUniqueNames:  true,
				Setup: func(env *testscript.Env) error {
					env.Setenv("GORACE", quickEnd)
					env.Setenv("DIALECT", string(dialect))
					env.Setenv("FULL", full)
					env.Setenv("EMPTY", empty)
					if dialect == sqlstore.SQLite { // SQLite would create a missing file, so use one that is no database
						env.Setenv("NO_DATABASE", "sqlite://"+env.WorkDir+"/notes.txt")
					} else {
						env.Setenv("NO_DATABASE", empty+"_missing")
					}
					return nil
				},
			})
		})
	}
}

func TestABinaryLogOfStatementsIsRefused(t *testing.T) {
	t.Parallel()
	logging := testserver.StartMariaDB(t, "--log-bin=changes", "--server-id=1").Addr
	notLogging := testserver.StartMariaDB(t).Addr
	for _, test := range []struct {
		name, addr, format, comment string
		want                        int
	}{
		{"statements", logging, "STATEMENT", "", exitConfig},
		{"accepted", logging, "STATEMENT", "pawl: not durable", exitOK},
		{"mixed", logging, "MIXED", "", exitOK},
		{"no binary log", notLogging, "STATEMENT", "", exitOK},
	} {
		t.Run(test.name, func(t *testing.T) {
			source := "root@tcp(" + test.addr + ")/test"
			createTables(t, sqlstore.MySQL, "mysql", source)
			execute(t, "mysql", source, "SET GLOBAL binlog_format = '"+test.format+"'")
			execute(t, "mysql", source, "ALTER TABLE pawl_lock COMMENT '"+test.comment+"'")
			run := startCommand(t, "mysql://root@"+test.addr+"/test", exec.Command("pawl", "run", "-q", "k", "--", "true"))
			code := run.wait().ExitStatus()
			got := run.stderr.String()
			if code != test.want || strings.Contains(got, "SET GLOBAL binlog_format") != (test.want != exitOK) {
				t.Errorf("got exit %d and %q, want %d", code, got, test.want)
			}
		})
	}
}

// With a limit on the size of files, SQLite fails to grow its -shm file, as it does on a full disk.
func TestSQLiteSuggestsAFullDiskAfterAnIOError(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"new file":      "ulimit -f 8; pawl run -n k -- true",
		"existing file": "pawl run k -- true; ulimit -f 8; pawl run -n k -- true",
	} {
		t.Run(name, func(t *testing.T) {
			run := startCommand(t, "sqlite://"+testserver.SQLiteFile(t), exec.Command("sh", "-c", script))
			run.wait()
			if got := run.stderr.String(); strings.Count(got, "check whether the disk is full") != 1 {
				t.Errorf("got %q, want the advice once", got)
			}
		})
	}
}

// newPostgres returns the name of an empty database on the shared server.
func newPostgres(t *testing.T) string {
	t.Helper()
	name := testserver.Unique()
	execute(t, "pgx", "postgres://postgres@"+testserver.SharedPostgres(t).Addr+"/postgres", "CREATE DATABASE "+name)
	return name
}

// newMariaDB is newPostgres for MariaDB.
func newMariaDB(t *testing.T) string {
	t.Helper()
	name := testserver.Unique()
	execute(t, "mysql", "root@tcp("+testserver.SharedMariaDB(t).Addr+")/", "CREATE DATABASE "+name)
	return name
}

func execute(t *testing.T, driver, source, statement string) {
	t.Helper()
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
}

func createTables(t *testing.T, dialect sqlstore.Dialect, driver, source string) {
	t.Helper()
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := sqlstore.Migrate(t.Context(), db, dialect); err != nil {
		t.Fatal(err)
	}
}
