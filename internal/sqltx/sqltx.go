// Package sqltx commits the transactions of packages sqlstore and fencesql.
package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// Commit commits tx, which began under ctx. If database/sql has already rolled tx back because ctx
// is done, it reports only [sql.ErrTxDone], so Commit adds ctx's error.
func Commit(ctx context.Context, tx *sql.Tx) error {
	err := tx.Commit()
	if errors.Is(err, sql.ErrTxDone) && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return err
}
