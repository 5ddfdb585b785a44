package database

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/sqlstore"
)

// severalTablesNote returns an addition to the finding SQL-TABLES if a PostgreSQL database has a lock
// table in several schemas. It is no warning, because unrelated applications may each have their own.
func severalTablesNote(ctx context.Context, db *sql.DB, d sqlstore.Dialect) string {
	if d != sqlstore.PostgreSQL { // the others have no schemas within a database
		return ""
	}
	var (
		others       int
		own, example string
	)
	err := db.QueryRowContext(ctx, `SELECT count(*), coalesce(min(relnamespace::regnamespace::text), ''),
	(SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = 'pawl_lock'::regclass)
	FROM pg_class WHERE relname = 'pawl_lock' AND relkind IN ('r', 'p') AND NOT relispartition AND oid <> 'pawl_lock'::regclass`).
		Scan(&others, &example, &own)
	switch {
	case err != nil:
		return fmt.Sprintf("; can't look for lock tables in other schemas: %v", err)
	case others == 0:
		return ""
	}
	return fmt.Sprintf("; note that the database has %d lock tables: this URL uses %s.pawl_lock, and does not exclude clients that use another, such as %s.pawl_lock; "+
		"use one table for all tenants, or a lock can have two holders", others+1, plain.Text(own), plain.Text(example))
}
