package fencesql

import (
	"context"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/sqltext"
)

// A PgxGuard is a [Guard] for native pgx. Tx stands for pgx.Tx, so that this package need not import
// pgx. It is safe for concurrent use if its pool is.
type PgxGuard[Tx any] struct{ database database[Tx] }

// A PgxPool is a *pgxpool.Pool or a *pgx.Conn from github.com/jackc/pgx.
type PgxPool[Tx any] interface {
	Begin(ctx context.Context) (Tx, error)

	// Ping is never called. It excludes transactions, in which Begin only sets a savepoint.
	Ping(ctx context.Context) error
}

// NewPgx returns a guard for the data in pool. The compiler infers the type arguments, and the
// result is a *PgxGuard[pgx.Tx]. NewPgx does no I/O.
func NewPgx[Tx interface {
	PgxTx[Row, Tag]
	Rollback(ctx context.Context) error
}, Row interface{ Scan(dest ...any) error }, Tag any](pool PgxPool[Tx]) *PgxGuard[Tx] {
	begin := func(ctx context.Context) (Tx, transaction, error) {
		tx, err := pool.Begin(ctx)
		return tx, transaction{
			Conn:     pgxConn[Row, Tag]{tx},
			commit:   func() error { return tx.Commit(ctx) },
			rollBack: func() error { return tx.Rollback(ctx) }, // if ctx is done, pgx closes the connection instead
		}, err
	}
	return &PgxGuard[Tx]{database[Tx]{pool: pool, dialect: PostgreSQL, begin: begin}}
}

// Transact is [Guard.Transact] for pgx. After a loss, the transaction stays open until work returns.
func (g *PgxGuard[Tx]) Transact(ctx context.Context, lock *pawl.Lock, work func(ctx context.Context, tx Tx) error) error {
	return g.database.transact(ctx, lock, work)
}

// TransactMulti is [Guard.TransactMulti] for pgx.
func (g *PgxGuard[Tx]) TransactMulti(ctx context.Context, locks *pawl.Multi, work func(ctx context.Context, tx Tx) error) error {
	return g.database.transactMulti(ctx, locks, work)
}

// TransactOnce is [Guard.TransactOnce] for pgx.
func (g *PgxGuard[Tx]) TransactOnce(ctx context.Context, once *pawl.Once, work func(ctx context.Context, tx Tx) error) (ran bool, err error) {
	return g.database.transactOnce(ctx, once, work)
}

// A PgxTx is a pgx.Tx or a *pgxpool.Tx from github.com/jackc/pgx. Row and Tag stand for pgx.Row
// and pgconn.CommandTag, so that this package need not import pgx.
type PgxTx[Row, Tag any] interface {
	QueryRow(ctx context.Context, sql string, args ...any) Row
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)

	// Commit excludes pools and connections, which would commit the check before the write.
	Commit(ctx context.Context) error
}

// CheckPgx is [Check] for a native pgx transaction, and returns the same errors:
//
//	if err := fencesql.CheckPgx(ctx, tx, "invoice/42", lease.Token()); err != nil {
//		return err // roll back
//	}
//
// The compiler infers the type arguments. If it can't, you have passed a pool or a connection.
// Pass the outermost transaction, because rolling back a nested one removes the protection.
func CheckPgx[Row interface{ Scan(dest ...any) error }, Tag any](ctx context.Context, tx PgxTx[Row, Tag], resource string, token pawl.Token) error {
	if err := fence.Validate(resource, token); err != nil {
		return err
	}
	return check(ctx, pgxConn[Row, Tag]{tx}, PostgreSQL, resource, token)
}

// pgxConn implements [sqltext.Conn].
type pgxConn[Row sqltext.Row, Tag any] struct{ tx PgxTx[Row, Tag] }

func (c pgxConn[Row, Tag]) Exec(ctx context.Context, query string, args ...any) error {
	_, err := c.tx.Exec(ctx, query, args...)
	return err
}

func (c pgxConn[Row, Tag]) QueryRow(ctx context.Context, query string, args ...any) sqltext.Row {
	return c.tx.QueryRow(ctx, query, args...)
}

func (pgxConn[Row, Tag]) InTransaction() bool { return true }
