package fencesql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/pawlock/pawl/internal/sqltext"
)

// A transaction is an open transaction of database/sql or of native pgx.
type transaction struct {
	sqltext.Conn
	commit   func() error
	rollBack func() error
}

func (g *Guard) database() database[*sql.Tx] {
	return database[*sql.Tx]{pool: g.db, dialect: g.dialect, begin: g.begin}
}

func (g *Guard) begin(ctx context.Context) (*sql.Tx, transaction, error) {
	tx, err := g.db.BeginTx(ctx, nil)
	if err != nil {
		return nil, transaction{}, err
	}

	commit := func() error {
		err := tx.Commit()
		if errors.Is(err, sql.ErrTxDone) && ctx.Err() != nil { // database/sql has rolled back, and does not say why
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		return err
	}
	return tx, transaction{Conn: sqltext.ConnOf(tx), commit: commit, rollBack: tx.Rollback}, nil
}

var errEndedEarly = errors.New("fencesql: the transaction ended")

// unlessEndedEarly calls write, and then fails if the database has ended tx meanwhile.
func unlessEndedEarly(ctx context.Context, tx transaction, d Dialect, resource string, write func() error) error {
	s := statements[d]
	if s.begun == "" {
		return write()
	}

	if err := tx.Exec(ctx, s.begun); err != nil {
		return failed(resource, err)
	}
	if err := write(); err != nil {
		return err
	}
	err := tx.Exec(ctx, s.ends)
	if err == nil {
		return nil
	}

	savepointGone := strings.Contains(err.Error(), "pawl_fence") // the database's own response
	if ctx.Err() != nil && !savepointGone {
		return ctx.Err() // database/sql rolls back, and rejects further statements
	}
	return fmt.Errorf("%w before the write to %q had finished, so part of the write may have been unguarded: %w", errEndedEarly, resource, err)
}

type txKey struct{}

// within is the value that the work's context holds under txKey.
type within struct {
	pool any // a *sql.DB, or a pgx pool
	tx   any
}

// isWithin reports whether the innermost transaction that ctx derives from is on pool.
func isWithin(ctx context.Context, pool any) bool {
	outer, ok := ctx.Value(txKey{}).(within)
	return ok && outer.pool == pool
}

// TxFromContext returns the transaction of the innermost [Guard.Do] or [Guard.Transact] that ctx
// derives from, and reports whether there is one.
func TxFromContext(ctx context.Context) (*sql.Tx, bool) {
	w, _ := ctx.Value(txKey{}).(within)
	tx, ok := w.tx.(*sql.Tx)
	return tx, ok
}
