package sqlstore_test

import (
	"bufio"
	"bytes"
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/pawlock/pawl/internal/testkit/faulttest"
)

// An injectingDriver is a SQL driver that passes each statement through the fault injector. Its
// connections are cheap, because all fault cases share one real pool.
type injectingDriver struct {
	in       *faulttest.Injector
	primary  *sql.DB
	replica  func(context.Context) (*sql.DB, error) // nil if there is none
	broken   error                                  // what the real driver returns for a broken connection
	refusal  error                                  // what it returns if the server currently rejects writes
	refuses  func(statement string) bool            // if not nil, selects statements that fail with refusal
	source   string                                 // the data source for a LISTEN connection
	settings *sync.Map                              // caches the primary's settings by query, for all cases: they are slow to read, and never change
	clients  sync.Map                               // the set of clients whose IDs this case has written
}

func (d *injectingDriver) Driver() sqldriver.Driver { return d.primary.Driver() }

func (d *injectingDriver) Connect(context.Context) (sqldriver.Conn, error) {
	return &injectedConn{d: d}, nil
}

type injectedConn struct {
	d         *injectingDriver
	failed    bool
	listening *pgx.Conn
}

func (c *injectedConn) Prepare(string) (sqldriver.Stmt, error) { return nil, errors.ErrUnsupported }
func (c *injectedConn) Begin() (sqldriver.Tx, error)           { return nil, errors.ErrUnsupported }
func (c *injectedConn) IsValid() bool                          { return !c.failed }

func (c *injectedConn) Close() error {
	if c.listening != nil {
		return c.listening.Close(context.Background())
	}
	return nil
}

func (c *injectedConn) ExecContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Result, error) {
	if strings.Contains(query, "pg_terminate_backend") { // skip it, because other cases share the real session
		return sqldriver.ResultNoRows, nil
	}
	return send(ctx, c, query, args, func(ctx context.Context, db *sql.DB, args []any) (sqldriver.Result, error) {
		return db.ExecContext(ctx, query, args...)
	})
}

func (c *injectedConn) QueryContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Rows, error) {
	return send(ctx, c, query, args, func(ctx context.Context, db *sql.DB, args []any) (sqldriver.Rows, error) {
		if db != c.d.primary || statementName(query) != "settings" {
			return readAll(db.QueryContext(ctx, query, args...))
		}
		known, ok := c.d.settings.Load(query)
		if !ok {
			rows, err := readAll(db.QueryContext(ctx, query, args...))
			if err != nil {
				return nil, err
			}
			known, _ = c.d.settings.LoadOrStore(query, rows)
		}
		return new(*known.(*table)), nil
	})
}

var clientOfID = regexp.MustCompile(`/[0-9a-f]{32}\.`)

func send[T any](ctx context.Context, c *injectedConn, query string, named []sqldriver.NamedValue, do func(context.Context, *sql.DB, []any) (T, error)) (answer T, err error) {
	var args []any
	for _, arg := range named {
		args = append(args, arg.Value)
		if state, ok := arg.Value.([]byte); ok && c.d.source != "" {
			for _, client := range clientOfID.FindAll(state, -1) {
				c.d.clients.Store(string(client), true)
			}
		}
	}
	r := faulttest.Request[T]{Name: statementName(query), Refusal: c.d.refusal, RefusesCopy: true, Do: func(ctx context.Context) (T, error) {
		return do(context.WithoutCancel(ctx), c.d.primary, args)
	}}
	if r.Name == "pragma" { // a pragma only affects the connection, so it gets no faults
		return r.Do(ctx)
	}
	if c.d.refuses != nil && c.d.refuses(r.Name) {
		return answer, c.d.refusal
	}
	r.ReadOnly = !strings.Contains("create swap grant turn sweep", r.Name)
	if c.d.replica != nil {
		r.Replica = func(ctx context.Context) (none T, _ error) {
			ctx = context.WithoutCancel(ctx)
			db, err := c.d.replica(ctx)
			if err != nil {
				return none, err
			}
			return do(ctx, db, args)
		}
	}
	answer, err = faulttest.Send(ctx, c.d.in, r)
	if errors.Is(err, faulttest.ErrBroken) {
		c.failed, err = true, c.d.broken
	}
	return answer, err
}

// statementName returns a short name for a statement of package sqlstore.
func statementName(query string) string {
	for _, s := range [][2]string{
		{"PRAGMA", "pragma"}, {"DELETE", "sweep"}, {"INSERT", "create"},
		{"SKIP LOCKED", "grant"}, {"UPDATE pawl_lock", "swap"},
		{"AS one LEFT JOIN", "load"}, {"FOR NO KEY UPDATE", "await"},
		{"@@server_id", "session"},
	} {
		if strings.Contains(query, s[0]) {
			return s[1]
		}
	}
	return "settings"
}

// A table is the complete result of a query.
type table struct {
	columns []string
	rows    [][]any
}

func readAll(rows *sql.Rows, err error) (sqldriver.Rows, error) {
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	t := new(table)
	for t.columns, err = rows.Columns(); err == nil && rows.Next(); {
		row, into := make([]any, len(t.columns)), make([]any, len(t.columns))
		for i := range row {
			into[i] = &row[i]
		}
		t.rows, err = append(t.rows, row), rows.Scan(into...)
	}
	return t, errors.Join(err, rows.Err())
}

func (t *table) Columns() []string { return t.columns }
func (t *table) Close() error      { return nil }

func (t *table) Next(into []sqldriver.Value) error {
	if len(t.rows) == 0 {
		return io.EOF
	}
	for i, value := range t.rows[0] {
		into[i] = value
	}
	t.rows = t.rows[1:]
	return nil
}

// Conn returns a real connection, on which package pgnotify listens. It panics if it can't connect.
func (c *injectedConn) Conn() *pgx.Conn {
	config, err := pgx.ParseConfig(c.d.source)
	if err == nil {
		config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return &notifications{Conn: conn, from: bufio.NewReaderSize(conn, 1<<16), d: c.d, stream: c.d.in.Stream()}, err
		}
		c.listening, err = pgx.ConnectConfig(context.Background(), config)
	}
	if err != nil {
		panic(err)
	}
	return c.listening
}

// notifications is a PostgreSQL connection that passes each notification through the fault injector.
type notifications struct {
	net.Conn
	from   *bufio.Reader
	d      *injectingDriver
	stream *faulttest.Stream
	unread []byte
}

func (n *notifications) Read(p []byte) (int, error) {
	for len(n.unread) == 0 {
		head, err := n.from.Peek(5) // the type and the length
		if err != nil {
			return 0, err
		}
		message, err := n.from.Peek(1 + int(binary.BigEndian.Uint32(head[1:])))
		if err != nil {
			return 0, err
		}
		copies := 1
		if message[0] == 'A' { // a notification, which may be another case's, because all share the channel
			if _, ours := n.d.clients.Load(string(clientOfID.Find(message))); ours {
				copies = n.stream.Copies("notify")
			}
		}
		n.unread = bytes.Repeat(message, copies)
		n.from.Discard(len(message))
	}
	read := copy(p, n.unread)
	n.unread = n.unread[read:]
	return read, nil
}
