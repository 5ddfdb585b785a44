package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// documented returns the SQL block of the fencing pages that begins with begin.
func documented(t *testing.T, begin string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/guides/fencing.md")
	must(t, err)
	sqlPage, err := os.ReadFile("../../docs/reference/transactions.md")
	must(t, err)
	_, rest, found := strings.Cut(string(page)+string(sqlPage), "```sql\n"+begin)
	if !found {
		t.Fatalf("the fencing pages have no SQL that begins with %q", begin)
	}
	rest, _, _ = strings.Cut(rest, "\n```")
	return begin + rest
}

func TestTheStatementsOfTheDocument(t *testing.T) {
	openMySQL := func(t *testing.T, server *testserver.Database) *sql.DB {
		return connect(t, "mysql", "root@tcp("+server.Addr+")/test?multiStatements=true&clientFoundRows=true")
	}
	for name, tt := range map[string]struct {
		dialect        fencesql.Dialect
		open           func(*testing.T) *sql.DB
		prune, timeout string
	}{
		"PostgreSQL behind PgBouncer": {
			fencesql.PostgreSQL, behindPgBouncer,
			"-- PostgreSQL", strings.ReplaceAll(documented(t, "SELECT set_config"), "15s", "5s"),
		},
		"MariaDB": {
			fencesql.MySQL, func(t *testing.T) *sql.DB { return openMySQL(t, testserver.StartMariaDB(t)) },
			"-- MySQL", "SET SESSION idle_transaction_timeout = 5",
		},
		"MySQL": {
			fencesql.MySQL, func(t *testing.T) *sql.DB { return openMySQL(t, testserver.StartMySQL(t)) },
			"-- MySQL", "SET SESSION wait_timeout = 5",
		},
		"SQLite": {fencesql.SQLite, func(t *testing.T) *sql.DB { return sqliteFile(t).open() }, "-- SQLite", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := tt.open(t)
			execute(t, db, fencesql.Migration(tt.dialect))
			testTokenColumn(t, db)
			testPruning(t, db, tt.dialect, documented(t, tt.prune))
			if tt.timeout != "" {
				testFrozenHolder(t, db, tt.dialect, tt.timeout)
			}
		})
	}
}

func behindPgBouncer(t *testing.T) *sql.DB {
	var name string
	must(t, emptyPostgres(t).QueryRow("SELECT current_database()").Scan(&name))
	pooler := testserver.StartPgBouncer(t, testserver.SharedPostgres(t))
	return connect(t, "pgx", "postgres://postgres@"+pooler.Addr+"/"+name+"?default_query_exec_mode=exec")
}

func testTokenColumn(t *testing.T, db *sql.DB) {
	execute(t, db, "CREATE TABLE account (id int PRIMARY KEY, balance int, fence bigint NOT NULL DEFAULT 0)")
	execute(t, db, "INSERT INTO account (id, balance) VALUES (42, 0), (43, 0)")
	raise, write, _ := strings.Cut(documented(t, "UPDATE account"), "\n")
	const late, next = "1797851000428621", "1797851000428622"
	for i, step := range []struct {
		statement, token string
		want             int64
	}{{raise, late, 1}, {raise, next, 1}, {write, late, 0}, {raise, late, 0}, {raise, next, 1}, {write, next, 1}} {
		if got := execute(t, db, strings.NewReplacer(":token", step.token, ":new", "10").Replace(step.statement)); got != step.want {
			t.Errorf("token column, step %d: got %d matched rows, want %d", i, got, step.want)
		}
	}
}

// testPruning checks that the statement deletes in batches, and keeps recent tokens, tokens that
// are not timestamps, and a row in use, for which it must not wait.
func testPruning(t *testing.T, db *sql.DB, dialect fencesql.Dialect, prune string) {
	old, recent := time.Now().AddDate(0, 0, -31).UnixMicro(), time.Now().AddDate(0, 0, -29).UnixMicro()
	row := func(resource any, exclusive, shared int64) string {
		return fmt.Sprintf("('%v', 'k', %d, %d)", resource, exclusive, shared)
	}
	rows := []string{row("writer", recent, old), row("reader", old, recent), row("counter", 7, 0), row("busy", old, 0)}
	for i := range 10_005 {
		rows = append(rows, row(i, old, 0))
	}
	execute(t, db, "INSERT INTO pawl_fence VALUES "+strings.Join(rows, ","))

	commit := beginFenced(t, db, dialect, "busy", uint64(recent)).Commit
	if dialect == fencesql.SQLite { // which has one writer at a time
		must(t, commit())
		commit = func() error { return nil }
	}
	for _, want := range []int64{10_000, 5, 0} {
		if got := execute(t, db, prune); got != want {
			t.Errorf("got %d pruned rows, want %d", got, want)
		}
	}
	must(t, commit())
	for _, resource := range []string{"writer", "reader", "counter", "busy"} {
		ctx := pawl.ContextWithToken(t.Context(), pawl.Token{Key: "k", Number: 1})
		if err := fence.Raise(ctx, fencesql.New(db, dialect), resource); !errors.Is(err, fence.ErrStale) {
			t.Errorf("%s after pruning: got %v, want ErrStale", resource, err)
		}
	}
}

// testFrozenHolder checks that the timeout lets the next holder pass a transaction that stays idle.
func testFrozenHolder(t *testing.T, db *sql.DB, dialect fencesql.Dialect, setTimeout string) {
	frozen := beginFenced(t, db, dialect, "frozen", 1)
	_, err := frozen.Exec(setTimeout)
	must(t, err)
	must(t, beginFenced(t, db, dialect, "frozen", 2).Commit())
	if err := frozen.Commit(); err == nil {
		t.Error("the frozen holder has committed, want an error")
	}
}

func beginFenced(t *testing.T, db *sql.DB, dialect fencesql.Dialect, resource string, number uint64) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), nil)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	must(t, fencesql.Check(ctx, tx, dialect, resource, pawl.Token{Key: "k", Number: number}))
	return tx
}
