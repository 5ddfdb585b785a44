package sqlstore

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Migration returns the statements that create the tables, to run with your migration tool. They do
// nothing if the tables exist.
func Migration(d Dialect) string { return strings.Join(d.statements().tables, "") }

// Migrate runs the statements of [Migration]. Nothing else in this package changes the schema.
// Several processes may call it concurrently. If the tables exist, it needs no CREATE permission.
func Migrate(ctx context.Context, db *sql.DB, d Dialect) error {
	s, p := d.statements(), newPool(db, d)
	for i, create := range s.tables {
		err := p.use(ctx, writes, func(ctx context.Context, conn *sql.Conn) error {
			var exists bool
			look := func() error { return conn.QueryRowContext(ctx, s.exists[i]).Scan(&exists) }
			if err := look(); err != nil || exists {
				return err
			}
			_, err := conn.ExecContext(ctx, create)
			if err != nil && look() == nil && exists {
				return nil // another process created the table first
			}
			return err
		})
		if err != nil {
			return classify(fmt.Errorf("sqlstore: create the tables: %w", err), err)
		}
	}
	return nil
}
