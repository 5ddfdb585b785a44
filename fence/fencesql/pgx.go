package fencesql

import (
	"context"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/sqltext"
)

// A PgxTx is a pgx.Tx or a *pgxpool.Tx from github.com/jackc/pgx. Row and Tag stand for pgx.Row
// and pgconn.CommandTag, so that this package need not import pgx.
type PgxTx[Row, Tag any] interface {
	QueryRow(ctx context.Context, sql string, args ...any) Row
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)

	// Commit is never called. It excludes pools and connections, which would commit the check
	// before the write.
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
