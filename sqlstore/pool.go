package sqlstore

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// maxConnections is how many connections one backend uses at a time. An sql.DB has no
// limit by default, and the server has one.
const maxConnections = 8

// A pool lends the connections of a database to requests.
type pool struct {
	db     *sql.DB
	d      Dialect
	inUse  chan struct{}  // has a value for each request
	next   chan *sql.Conn // passes a connection, with its value in inUse, to a request that waits
	manual atomic.Bool    // a connection to MySQL did not commit by itself

	calls     calls
	pinging   chan struct{} // has a value while closeDead runs
	keepsIdle atomic.Bool   // db has had an idle connection, so no other pool is behind it
}

func newPool(db *sql.DB, d Dialect) *pool {
	return &pool{db: db, d: d, inUse: make(chan struct{}, maxConnections), next: make(chan *sql.Conn), pinging: make(chan struct{}, 1)}
}

// A request sends statements on one connection.
type request func(context.Context, *sql.Conn) error

// use calls do with a connection. It calls it again if the connection was broken, and after an
// error which shows that the statement did nothing, and that the next one may succeed.
func (p *pool) use(ctx context.Context, e effect, do request) error {
	stats := p.db.Stats()
	if stats.Idle > 0 {
		p.keepsIdle.Store(true)
	}
	stale := stats.OpenConnections // each may lead to a former primary
	if borrows(stats) {
		stale += 2 * maxConnections
	}
	for try, now := 0, e; ; try++ {
		sent, err := p.once(ctx, now, do)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errSilent):
			if sent && e != reads {
				return err
			}
			now = max(e, writes) // a read that waits for a lock of the database is interrupted only once
		case readOnly(err) || errors.Is(err, sqldriver.ErrBadConn):
			if stale--; stale < 0 {
				return err
			}
		case sent && connectionClosed(err):
			// The other idle connections may be closed too. A write may have been carried out.
			if stale--; stale < 0 || e != reads {
				p.dropClosed(ctx)
				return retry.Mark(err, retry.ErrDisconnected)
			}
		case !sent && try == 0 && workers.TimedOutEarly(ctx, err):
			// The server or this machine may only have stood still while the driver connected.
		case locked(err) && ctx.Value(hastyKey{}) != nil:
			return fmt.Errorf("%w: %w", errFileLocked, err)
		case conflict(err) || locked(err):
			if !backOff(ctx, try) {
				return fmt.Errorf("%w: %w", context.Cause(ctx), err)
			}
		default:
			return err
		}
	}
}

// backOff pauses before another try, and returns false if ctx ends first.
func backOff(ctx context.Context, try int) bool {
	select {
	case <-time.After(rand.N(time.Millisecond << min(try, 5))):
		return true
	case <-ctx.Done():
		return false
	}
}

// once makes one try, and reports whether it got a connection.
func (p *pool) once(ctx context.Context, e effect, do request) (sent bool, err error) {
	came := time.Now()
	starved := p.after(timeLeft(ctx)/2, func() { p.makeRoom(came) })
	defer starved()
	conn, err := p.enter(ctx)
	if err != nil {
		return false, err
	}
	// lib/pq may wait for an answer long after the context has ended. Its place is free by then.
	c := p.calls.add(ctx, e)
	defer c.interrupt(nil)
	keepsPlace := context.AfterFunc(c.ctx, func() { <-p.inUse })
	d := p.suspicion(timeLeft(ctx))
	defer p.after(d, func() { p.closeDead(c.ctx, d) })()

	if conn == nil {
		conn, err = p.db.Conn(c.ctx)
	}
	if sent = err == nil; sent {
		starved()
		began := time.Now()
		if err = p.send(c.ctx, conn, do); err == nil {
			p.calls.succeeded(began)
		}
		if keepsPlace() {
			p.give(conn, err == nil && !p.manual.Load())
		} else {
			_ = conn.Close()
		}
	}
	if err != nil && errors.Is(context.Cause(c.ctx), errSilent) {
		err = errSilent
	}
	return sent, err
}

// after calls f after d, unless stop is called before. The connections of SQLite are never dead.
func (p *pool) after(d time.Duration, f func()) (stop func() bool) {
	if p.d == SQLite {
		return func() bool { return false }
	}
	return time.AfterFunc(d, f).Stop
}

// send calls do under the settings that the dialect needs. It discards a connection to a replica.
func (p *pool) send(ctx context.Context, conn *sql.Conn, do request) (err error) {
	manual := p.manual.Load()
	if p.d == SQLite {
		err = withShortWaits(ctx, conn, do)
	} else if !manual {
		err = do(ctx, conn)
	}
	if manual || errors.Is(err, errManual) {
		p.manual.Store(true)
		err = withAutocommit(ctx, conn, do)
	}
	if err != nil && readOnly(err) {
		if p.d == PostgreSQL && (!errors.Is(err, errReadOnly) || borrows(p.db.Stats())) {
			// A pgxpool, or PgBouncer, would keep the session on the former primary.
			_, _ = conn.ExecContext(ctx, `SELECT pg_terminate_backend(pg_backend_pid())`)
		}
		discard(conn)
	}
	return err
}

// borrows reports whether an sql.DB may have another pool behind it, whose connections it
// does not count. Then it keeps none itself.
func borrows(s sql.DBStats) bool { return s.Idle == 0 && s.MaxIdleClosed > 0 }

// enter waits for a place in inUse. It may come with the connection of another request.
func (p *pool) enter(ctx context.Context) (*sql.Conn, error) {
	select {
	case conn := <-p.next:
		return conn, nil
	case p.inUse <- struct{}{}:
		return nil, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", driver.ErrRefused, context.Cause(ctx))
	}
}

// give passes a sound connection on. An sql.DB keeps two idle ones by default, so a burst
// would connect again and again. One in 16 goes back all the same, for those who wait in db.
func (p *pool) give(conn *sql.Conn, sound bool) {
	if sound && rand.N(16) != 0 {
		select {
		case p.next <- conn:
			return
		default:
		}
	}
	_ = conn.Close() // it may have been discarded
	<-p.inUse
}

// discard closes conn, so that nobody gets it from the pool.
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) }

// exec runs a statement that changes one row or none, and reports whether it has.
func exec(ctx context.Context, conn *sql.Conn, query string, args ...any) (bool, error) {
	result, err := conn.ExecContext(ctx, query, args...)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n > 0, err
}

// patience is for a statement without a deadline.
const patience = 30 * time.Second

// untilDeadline returns a context that ends at the deadline of ctx, and not when ctx is
// cancelled. If a statement is cancelled, database/sql closes its connection, and waiters
// are cancelled all the time.
func untilDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(patience)
	}
	return context.WithDeadline(context.WithoutCancel(ctx), deadline)
}
