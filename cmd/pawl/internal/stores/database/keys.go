package database

import (
	"context"
	"database/sql"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/sqlstore"
)

const manyRows = 1_000_000

// keys checks the size of the lock table. Except on SQLite it uses the server's estimate, because an
// exact count would read every row.
func (e *exam) keys(ctx context.Context, db *sql.DB, d sqlstore.Dialect) {
	if e.Failed(sqlTables) {
		return
	}
	things, query := "lock rows, by the server's estimate", ""
	switch d {
	case sqlstore.PostgreSQL:
		query = `SELECT greatest(reltuples::bigint, pg_stat_get_live_tuples(oid)) FROM pg_class WHERE oid = 'pawl_lock'::regclass`
	case sqlstore.MySQL:
		query = `SELECT table_rows FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'pawl_lock'`
	default:
		things, query = "lock rows", `SELECT count(*) FROM pawl_lock`
	}
	var rows int64
	if err := db.QueryRowContext(ctx, query).Scan(&rows); err != nil {
		e.Found(sqlKeys, doctor.Unknown, "", "", "can't count the rows: %v", err)
		return
	}
	e.Keys(sqlKeys, rows, manyRows, things, "a released key keeps its row for up to two days", "make sure that there is enough disk space, or "+doctor.FewerKeys)
}
