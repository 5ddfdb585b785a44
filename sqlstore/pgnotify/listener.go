package pgnotify

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// A listener passes on what LISTEN pawl_lock brings. Its goroutine and its connection are
// there only while somebody waits.
type listener struct {
	db      *sql.DB
	ctx     context.Context // ends with close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	waiting map[string]chan struct{} // by ID; nil if nothing listens; guarded by mu, as all below
	started bool                     // the goroutine runs
	next    time.Time                // when it may start again
}

const (
	retry    = 10 * time.Second       // after a start
	interval = 30 * time.Second       // after that, see whether the connection is still alive and needed
	patience = 10 * time.Second       // for one request
	spare    = 250 * time.Millisecond // for a second connection
)

// Watch implements record.Watcher. While there is no LISTEN connection, waiters call Watch before
// each poll, so Watch is also where the listening goroutine is started and restarted.
func (l *listener) Watch(_, id string) (<-chan struct{}, func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting == nil {
		if now := time.Now(); !l.started && now.After(l.next) && l.ctx.Err() == nil {
			l.started, l.next = true, now.Add(retry)
			l.running.Go(l.run)
		}
		return nil, func() {}
	}
	woken := make(chan struct{}, 1)
	l.waiting[id] = woken
	return woken, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.waiting[id] == woken {
			delete(l.waiting, id)
		}
	}
}

func (l *listener) close() {
	l.mu.Lock()
	l.cancel() // from now on Watch starts nothing
	l.mu.Unlock()
	l.running.Wait()
}

func (l *listener) run() {
	defer l.end()
	if l.db.Stats().MaxOpenConnections == 1 {
		return // the requests need it
	}
	ctx, cancel := context.WithTimeout(l.ctx, patience)
	defer cancel()
	conn, err := l.db.Conn(ctx)
	if err != nil {
		return
	}
	defer conn.Close()
	if !l.hasSpare() {
		return
	}
	_ = conn.Raw(func(c any) error {
		of, ok := c.(interface{ Conn() *pgx.Conn })
		if !ok {
			return nil
		}
		if conn := of.Conn(); l.begin(conn) {
			l.listen(conn)
			_ = conn.Close(ctx)         // a pgxpool would take it back
			return sqldriver.ErrBadConn // nobody else gets a connection that listens
		}
		return nil
	})
}

// hasSpare reports whether requests still get a connection. The limit of a pgxpool behind db
// shows in no other way.
func (l *listener) hasSpare() bool {
	ctx, cancel := context.WithTimeout(l.ctx, spare)
	defer cancel()
	conn, err := l.db.Conn(ctx)
	return err == nil && conn.Close() == nil
}

// begin reports whether conn may listen from now on.
func (l *listener) begin(conn *pgx.Conn) bool {
	ctx, cancel := context.WithTimeout(l.ctx, patience)
	defer cancel()
	// A pooler such as PgBouncer gives each request another connection. Then LISTEN would
	// succeed, and its notifications would go to others. A pooler tells its clients process
	// IDs of its own.
	var pid uint32
	err := conn.QueryRow(ctx, "SELECT pg_backend_pid()", pgx.QueryExecModeSimpleProtocol).Scan(&pid)
	if err != nil || pid != conn.PgConn().PID() {
		return false
	}
	_, err = conn.Exec(ctx, listen)
	return err == nil
}

// The server keeps each notification until all listeners have read it. If its queue is full,
// every NOTIFY fails, also those of other programs. So the server is told to end this session
// when the process has not pinged or read for two minutes. Older servers lack these settings.
const listen = `LISTEN pawl_lock;
SELECT set_config(name, '120000', false) FROM pg_settings WHERE name IN ('idle_session_timeout', 'tcp_user_timeout')`

// listen wakes waiters until the connection is lost, or nobody needs it.
func (l *listener) listen(conn *pgx.Conn) {
	l.mu.Lock()
	l.waiting = make(map[string]chan struct{})
	l.mu.Unlock()
	for {
		ctx, cancel := context.WithTimeout(l.ctx, interval)
		for {
			n, err := conn.WaitForNotification(ctx)
			if err != nil {
				break
			}
			l.wake(n.Payload)
		}
		cancel()
		if conn.IsClosed() || !l.needed() || !l.alive(conn) {
			return
		}
	}
}

func (l *listener) wake(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.waiting[id] <- struct{}{}:
	default: // it is not ours, or was woken already
	}
}

func (l *listener) needed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) > 0
}

func (l *listener) alive(conn *pgx.Conn) bool {
	ctx, cancel := context.WithTimeout(l.ctx, patience)
	defer cancel()
	return conn.Ping(ctx) == nil
}

// end tells all waiters to look for themselves.
func (l *listener) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, woken := range l.waiting {
		close(woken)
	}
	l.waiting, l.started = nil, false
}
