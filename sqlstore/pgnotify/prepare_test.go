package pgnotify

import (
	"database/sql"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestOnlyABusyDirectConnectionPreparesStatements(t *testing.T) {
	t.Parallel()
	server := testserver.StartPostgres(t)
	for addr, direct := range map[string]bool{server.Addr: true, testserver.StartPgBouncer(t, server).Addr: false} {
		u, err := storeurl.Parse("postgres://postgres@"+addr+"/postgres?sslmode=disable&connect_timeout=60", Opener())
		if err != nil {
			t.Fatal(err)
		}
		servers, err := connectorOf(u)
		if err != nil {
			t.Fatal(err)
		}
		db := sql.OpenDB(preparingConnector{servers})
		defer db.Close()

		for query := 1; query <= 2*prepareAfter; query++ {
			var prepared bool
			if err := db.QueryRow("SELECT count(*) > $1 FROM pg_prepared_statements", 0).Scan(&prepared); err != nil {
				t.Fatal(err)
			}
			if want := direct && query >= prepareAfter; prepared != want {
				t.Fatalf("direct: %t, query %d: got prepared statements: %t, want %t", direct, query, prepared, want)
			}
		}
	}
}
