package pgnotify

import (
	"database/sql"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// openPreparing opens one connection to addr, as a backend from a URL with these further parameters does.
func openPreparing(t *testing.T, addr, parameters string) *sql.DB {
	t.Helper()
	u, err := storeurl.Parse("postgres://postgres@"+addr+"/postgres?sslmode=disable&connect_timeout=60"+parameters, Opener())
	if err != nil {
		t.Fatal(err)
	}
	servers, err := connectorOf(u)
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(preparingConnector{servers})
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { db.Close() })
	return db
}

type querier interface {
	QueryRow(query string, args ...any) *sql.Row
}

func queryInt(t *testing.T, db querier, query string, args ...any) (n int) {
	t.Helper()
	if err := db.QueryRow(query, args...).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestOnlyABusyDirectConnectionPreparesStatements(t *testing.T) {
	t.Parallel()
	server := testserver.StartPostgres(t)
	for _, c := range []struct {
		name, addr, parameters string
		prepares               bool
	}{
		{"direct", server.Addr, "", true},
		{"behind PgBouncer", testserver.StartPgBouncer(t, server).Addr, "", false},
		{"without a statement cache", server.Addr, "&statement_cache_capacity=0", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := openPreparing(t, c.addr, c.parameters)
			for query := 1; query <= 2*prepareAfter; query++ {
				prepared := queryInt(t, db, "SELECT count(*) + $1 FROM pg_prepared_statements", 0) > 0
				if want := c.prepares && query >= prepareAfter; prepared != want {
					t.Fatalf("query %d: got prepared statements: %t, want %t", query, prepared, want)
				}
			}
		})
	}
}

func TestAStatementThatWasPreparedOnASmallTableUsesItsIndex(t *testing.T) {
	t.Parallel()
	db := openPreparing(t, testserver.StartPostgres(t).Addr, "")
	exec := func(statement string) {
		if _, err := db.Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	const load = "SELECT version FROM locks WHERE name = $1"
	const scans = "SELECT seq_scan FROM pg_stat_xact_user_tables WHERE relname = 'locks'"

	exec("CREATE TEMPORARY TABLE locks (name text PRIMARY KEY, version int); INSERT INTO locks VALUES ('a', 1); ANALYZE locks")
	for range 2 * prepareAfter {
		queryInt(t, db, load, "a")
	}
	exec("INSERT INTO locks SELECT generate_series(1, 5000), 1")

	tx, err := db.Begin() // within a transaction, the server does not reset the count
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	before := queryInt(t, tx, scans)
	queryInt(t, tx, load, "a")
	if after := queryInt(t, tx, scans); after != before {
		t.Errorf("got %d scans of the whole table, want none", after-before)
	}
}
