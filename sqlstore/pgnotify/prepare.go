package pgnotify

import (
	"context"
	sqldriver "database/sql/driver"
	"io"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
)

// Parsing and planning take about half of the server's time for a lock. Prepared statements save that,
// but belong to one server connection, and a pooler such as PgBouncer may run the next request on
// another. A backend from a URL therefore starts each connection without them, and uses them once it
// is busy and has turned out to be direct.

// prepareAfter is the number of queries after which a connection counts as busy. A short-lived
// process sends fewer, and so pays no round trip for the check or for preparing.
const prepareAfter = 64

// A preparingConnector wraps the connections of a pgx connector.
type preparingConnector struct{ *hosts }

var _ io.Closer = preparingConnector{} // sql.DB closes it

// Connect implements driver.Connector.
func (c preparingConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := c.hosts.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return &preparingConn{pgxConn: conn.(*stdlib.Conn)}, nil
}

type pgxConn = stdlib.Conn // the field needs another name than its method Conn

type preparingConn struct {
	*pgxConn
	queries  int
	prepares bool
}

// QueryContext implements driver.QueryerContext. Each load and each swap of an existing row is a query.
func (c *preparingConn) QueryContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Rows, error) {
	c.queries++
	if c.queries == prepareAfter {
		c.prepares = startPreparing(ctx, c.Conn())
	}
	if c.prepares {
		args = slices.Concat([]sqldriver.NamedValue{{Value: pgx.QueryExecModeCacheStatement}}, args)
	}
	return c.pgxConn.QueryContext(ctx, query, args)
}

// The server keeps the plan of a prepared statement until it next analyzes the table. A plan from the
// time when pawl_lock had a few rows would read the whole table for each lock, however much that has
// grown. alwaysUseIndexes prevents such plans. It also turns JIT off, where that exists, because a
// query that has no index then looks expensive enough to compile.
const alwaysUseIndexes = `SELECT set_config(name, 'off', false) FROM pg_settings WHERE name IN ('enable_seqscan', 'jit')`

// startPreparing readies conn for prepared statements, and reports whether it can use them.
func startPreparing(ctx context.Context, conn *pgx.Conn) bool {
	if conn.Config().StatementCacheCapacity <= 0 { // the URL has turned them off
		return false
	}
	if !isDirect(ctx, conn) {
		return false
	}
	_, err := conn.Exec(ctx, alwaysUseIndexes)
	return err == nil
}

// isDirect reports whether conn is known to reach the server without a pooler that shares its
// sessions. Such a pooler gives its clients made-up process IDs, which differ from the server's. The query
// has a FROM, because a pooler may answer a plain SELECT pg_backend_pid() itself.
func isDirect(ctx context.Context, conn *pgx.Conn) bool {
	var pid uint32
	err := conn.QueryRow(ctx, "SELECT * FROM pg_backend_pid()", pgx.QueryExecModeSimpleProtocol).Scan(&pid)
	return err == nil && pid == conn.PgConn().PID()
}
