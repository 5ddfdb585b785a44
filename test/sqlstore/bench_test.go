package sqlstore_test

import (
	"database/sql"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

func benchmarkServer(b *testing.B) (open func() *sql.DB) {
	server := testserver.StartPostgres(b)
	open = func() *sql.DB {
		db, err := sql.Open("pgx", "postgres://postgres@"+server.Addr+"/postgres?sslmode=disable")
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { db.Close() })
		return db
	}
	if err := sqlstore.Migrate(b.Context(), open(), sqlstore.PostgreSQL); err != nil {
		b.Fatal(err)
	}
	return open
}
