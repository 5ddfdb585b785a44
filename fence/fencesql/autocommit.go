package fencesql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/sqltext"
)

// After a deadlock, MySQL has rolled back the transaction, and would commit each later statement alone.
// With autocommit off, they form a new transaction instead, which the guard rolls back.
const (
	autocommitOffSQL     = `SET @pawl_autocommit = @@autocommit, autocommit = 0`
	restoreAutocommitSQL = `SET autocommit = @pawl_autocommit, @pawl_autocommit = NULL` // NULL is what an unset variable has

	restoreTimeout = 5 * time.Second
	beginAttempts  = 3 // as in DB.BeginTx, because an idle connection may turn out to be closed
)

// beginWithoutAutocommit begins a MySQL transaction, which is rolled back when ctx is done.
func beginWithoutAutocommit(ctx context.Context, db *sql.DB) (*sql.Tx, transaction, error) {
	b, err := borrow(ctx, db)
	for attempt := 1; attempt < beginAttempts && errors.Is(err, driver.ErrBadConn); attempt++ {
		b, err = borrow(ctx, db)
	}
	if err != nil {
		return nil, transaction{}, err
	}

	if _, err := b.tx.ExecContext(ctx, autocommitOffSQL); err != nil {
		_ = b.tx.Rollback() // the connection is closed anyway
		b.discard()
		return nil, transaction{}, err
	}

	stop := context.AfterFunc(ctx, func() { _ = b.end(b.tx.Rollback) })
	rollBack := func() error {
		stop()
		return b.end(b.tx.Rollback)
	}
	commit := func() error {
		if !stop() {
			return fmt.Errorf("%w: %w", ctx.Err(), sql.ErrTxDone)
		}
		return b.end(b.tx.Commit)
	}
	return b.tx, transaction{Conn: sqltext.ConnOf(b.tx), commit: commit, rollBack: rollBack}, nil
}

// A borrowed is a transaction whose connection returns to the pool only with its old autocommit.
// Otherwise nobody would commit the pool's later writes.
type borrowed struct {
	conn  *sql.Conn
	tx    *sql.Tx
	ended atomic.Bool
}

// borrow begins a transaction. ctx limits only the begin: if database/sql rolled back in the background,
// the caller could not tell when it is safe to turn autocommit on, which commits.
func borrow(ctx context.Context, db *sql.DB) (*borrowed, error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, err
	}

	beginCtx, abort := context.WithCancel(context.WithoutCancel(ctx))
	stopFollowing := context.AfterFunc(ctx, abort)
	tx, err := conn.BeginTx(beginCtx, nil)
	if !stopFollowing() {
		err = ctx.Err()
	}
	if err != nil {
		abort()
		_ = conn.Close() // it waits for the rollback, if a transaction has begun
		return nil, err
	}
	return &borrowed{conn: conn, tx: tx}, nil
}

// end calls commitOrRollBack, and gives up the connection. Later calls return [sql.ErrTxDone] at once.
func (b *borrowed) end(commitOrRollBack func() error) error {
	if b.ended.Swap(true) {
		return sql.ErrTxDone
	}
	if err := commitOrRollBack(); err != nil { // a transaction may still be open
		b.discard()
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), restoreTimeout)
	defer cancel()
	if _, err := b.conn.ExecContext(ctx, restoreAutocommitSQL); err != nil {
		b.discard()
		return nil
	}
	_ = b.conn.Close() // the transaction's outcome is final
	return nil
}

// discard closes the connection, instead of returning it to the pool.
func (b *borrowed) discard() {
	_ = b.conn.Raw(func(any) error { return driver.ErrBadConn })
}
