package sqlstore

import (
	"context"
	"database/sql"
)

func createTurn(ctx context.Context, conn *sql.Conn, c change) error {
	_, err := conn.ExecContext(ctx, `INSERT IGNORE INTO pawl_turn (name, state) VALUES (FROM_BASE64(?), FROM_BASE64(?))`, MySQL.text(c.name), MySQL.text(c.free()))
	return err
}

// restoreTurn creates the key's row in pawl_turn if it is missing, because no grant succeeds
// without it. A sweep can remove it between the two statements of createMySQL.
func restoreTurn(ctx context.Context, conn *sql.Conn, c change) error {
	var n int
	if err := conn.QueryRowContext(ctx, `SELECT count(*) FROM pawl_turn WHERE name = FROM_BASE64(?)`, MySQL.text(c.name)).Scan(&n); err != nil || n > 0 {
		return err
	}
	return createTurn(ctx, conn, c)
}

// sweepTurns removes one expired row from pawl_turn that has no counterpart in pawl_lock. A client
// leaves such a row if it disappears in the middle of createMySQL. No index can find these rows, so
// the sweep examines the neighbours of near, a new key: they can only pile up where keys are being
// created.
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
