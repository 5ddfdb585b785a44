package fencesql

import (
	"context"
	"database/sql"
	"fmt"
)

// On PostgreSQL, Transact sets a canary: a setting that disappears with its transaction. A savepoint
// would cost a subtransaction there.
const (
	setCanarySQL  = `set_config('pawl.fenced', 'on', true)`
	readCanarySQL = onPrimary + `SELECT current_setting('pawl.fenced', true)`
)

// onPrimary keeps Pgpool from sending a statement to a standby.
const onPrimary = "/*NO LOAD BALANCE*/ "

// unlessCanaryIsGone calls write, and then fails unless tx is still open, and can commit. The commit
// itself does not show that: after a failed statement it rolls back, and Pgpool may report a success.
func unlessCanaryIsGone(ctx context.Context, tx transaction, _ Dialect, resource string, write func() error) error {
	if err := write(); err != nil {
		return err
	}

	var canary sql.NullString
	if err := tx.QueryRow(ctx, readCanarySQL).Scan(&canary); err != nil {
		return err
	}
	if canary.String != "on" {
		return fmt.Errorf("%w inside the work on %q, so some of its writes may be committed: don't commit or roll back there", errEndedEarly, resource)
	}
	return nil
}
