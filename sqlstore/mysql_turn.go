package sqlstore

import (
	"context"
	"database/sql"
)

func createTurn(ctx context.Context, conn *sql.Conn, c change) error {
	_, err := conn.ExecContext(ctx, `INSERT IGNORE INTO pawl_turn (name, state) VALUES (FROM_BASE64(?), FROM_BASE64(?))`, MySQL.text(c.name), MySQL.text(c.free()))
	return err
}

// restoreTurn creates the key's row in pawl_turn if that row is missing, because no grant succeeds
// without it. The row can be missing if [sweepTurns] deleted it between the two inserts of
// createMySQL.
func restoreTurn(ctx context.Context, conn *sql.Conn, c change) error {
	var n int
	if err := conn.QueryRowContext(ctx, `SELECT count(*) FROM pawl_turn WHERE name = FROM_BASE64(?)`, MySQL.text(c.name)).Scan(&n); err != nil || n > 0 {
		return err
	}
	return createTurn(ctx, conn, c)
}

// sweepTurns removes one expired orphan row: a row in pawl_turn that has no counterpart in pawl_lock.
// A client leaves an orphan if it disappears in the middle of createMySQL.
//
// No index can find orphans, but they can pile up only where keys are being created. sweepTurns
// therefore examines the rows whose names sort close to the argument near, the row name of a new key.
func sweepTurns(ctx context.Context, conn *sql.Conn, near string) {
	const over = `state > '{"day":' AND state < CONCAT('{"day":', FLOOR(@@timestamp / 86400))`
	const side = `(SELECT name, ` + over + ` AS ended FROM pawl_turn WHERE name `
	var name []byte
	err := conn.QueryRowContext(ctx, `SELECT t.name FROM (`+side+`< FROM_BASE64(?) ORDER BY name DESC LIMIT 200)
UNION ALL `+side+`> FROM_BASE64(?) ORDER BY name LIMIT 200)) AS t
LEFT JOIN pawl_lock l ON l.name = t.name WHERE t.ended AND l.name IS NULL LIMIT 1`, MySQL.text(near), MySQL.text(near)).Scan(&name)
	if err == nil {
		_, _ = conn.ExecContext(ctx, `DELETE FROM pawl_turn WHERE name = FROM_BASE64(?) AND `+over, MySQL.text(string(name)))
	}
}
