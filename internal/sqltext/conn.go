package sqltext

import (
	"context"
	"database/sql"
)

// A Conn runs statements on one connection, through database/sql or a native driver.
type Conn interface {
	Exec(ctx context.Context, query string, args ...any) error
	QueryRow(ctx context.Context, query string, args ...any) Row
	InTransaction() bool
}

// A Row is the result of a query for one row.
type Row interface{ Scan(dest ...any) error }

// A Session is an *sql.Conn or an *sql.Tx.
type Session interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// ConnOf returns s as a Conn.
func ConnOf(s Session) Conn { return sessionConn{s} }

type sessionConn struct{ session Session }

func (c sessionConn) Exec(ctx context.Context, query string, args ...any) error {
	_, err := c.session.ExecContext(ctx, query, args...)
	return err
}

func (c sessionConn) QueryRow(ctx context.Context, query string, args ...any) Row {
	return c.session.QueryRowContext(ctx, query, args...)
}

func (c sessionConn) InTransaction() bool {
	_, ok := c.session.(*sql.Tx)
	return ok
}
