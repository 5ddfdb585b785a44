package sqlstore

import (
	"context"
	"database/sql"
)

// In pawl 0.22.0, sqlstore.Held locks a key's row until the application's transaction ends, and
// relies on every client to grant nothing meanwhile. Such a transaction is said to block the key.
//
// Delete the support for it in the release after 0.23.0: this file, mysql_turn.go and the table
// pawl_turn, and the row locks in the statements grant, grantTwo, await and probe.

// blocked reports whether a transaction has locked the row, and so blocks grants. It checks several
// times, so that another client's brief write is not mistaken for such a transaction.
func (s *store) blocked(ctx context.Context, conn *sql.Conn, name string) bool {
	for try := range 8 {
		if _, err := conn.ExecContext(ctx, s.sql.probe, s.d.text(name)); err == nil || !locked(err) || !backOff(ctx, try) {
			return false
		}
	}
	return true
}
