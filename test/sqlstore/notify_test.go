package sqlstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

// A client is a pgnotify backend that records its queries.
type client struct {
	driver.Backend
	mu      sync.Mutex
	queries []string        // guarded by mu
	listens func(*pgx.Conn) // called after LISTEN, with mu held
}

func newClient(t *testing.T, d *database) *client {
	t.Helper()
	return newClientAt(t, d, d.server.Addr)
}

func newClientAt(t *testing.T, d *database, addr string) *client {
	t.Helper()
	config, err := pgx.ParseConfig("postgres://postgres@" + addr + "/" + d.name + "?sslmode=disable&default_query_exec_mode=exec")
	if err != nil {
		t.Fatal(err)
	}
	c := new(client)
	config.Tracer = c
	db := stdlib.OpenDB(*config)
	c.Backend = pgnotify.New(db)
	t.Cleanup(func() {
		if err := errors.Join(c.Close(), db.Close()); err != nil {
			t.Error(err)
		}
	})
	return c
}

func (c *client) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	return context.WithValue(ctx, queryKey{}, q.SQL)
}

type queryKey struct{}

// TraceQueryEnd records a query only when it has finished, because a waiter polls quickly until LISTEN
// has returned. It ignores an interrupted query, which the pool retries immediately after a server
// stall.
func (c *client) TraceQueryEnd(ctx context.Context, conn *pgx.Conn, _ pgx.TraceQueryEndData) {
	if ctx.Err() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.listens != nil && strings.HasPrefix(ctx.Value(queryKey{}).(string), listen) {
		c.listens(conn)
	}
	c.queries = append(c.queries, ctx.Value(queryKey{}).(string))
}

// sent returns how many queries began with prefix.
func (c *client) sent(prefix string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, q := range c.queries {
		if strings.HasPrefix(q, prefix) {
			n++
		}
	}
	return n
}

// await waits until the client has sent n queries that begin with prefix.
func (c *client) await(t *testing.T, n int, prefix string) {
	t.Helper()
	polltest.Until(t, fmt.Sprintf("the client has sent %q %d times", prefix, n), func() bool { return c.sent(prefix) >= n })
}

// wait queues a claim for key, and returns a channel that receives the result of Wait.
func (c *client) wait(t *testing.T, key string) <-chan error {
	t.Helper()
	claim := mutex(key, time.Hour)
	claim.Queue = true
	if _, err := c.Acquire(t.Context(), claim); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("got %v, want a place in the queue", err)
	}
	done := make(chan error, 1)
	go func() { done <- c.Wait(t.Context(), claim, nil) }()
	return done
}

const listen = "LISTEN"

func TestAWaiterWithNotifyAsksOnceASecond(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.RaceDetector)
	d := postgres(t)
	holder, waiter := newClient(t, d), newClient(t, d)
	held := acquire(t, holder, mutex("k", time.Hour))
	done := waiter.wait(t, "k")
	waiter.await(t, 1, listen)
	waiter.await(t, waiter.sent("")+5, "") // skip the last fast polls, from before the waiter learns that it is listening
	start, before := time.Now(), waiter.sent("")
	waiter.await(t, before+6, "")
	took := time.Since(start)
	t.Logf("%.1f queries/s", 6/took.Seconds())
	if took < 2500*time.Millisecond {
		t.Errorf("the waiter sent 6 queries in %v, want 2 a second at most", took)
	}
	if err := holder.Release(t.Context(), held); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestAWaiterListensAgain(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.RaceDetector)
	d := postgres(t)
	holder, waiter := newClient(t, d), newClient(t, d)
	held := acquire(t, holder, mutex("k", time.Hour))
	done := waiter.wait(t, "k")
	for n := 1; n <= 2; n++ {
		waiter.await(t, n, listen)
		eventually(t, d.open(), `SELECT count(pg_terminate_backend(pid)) > 0 FROM pg_stat_activity
WHERE query LIKE 'LISTEN pawl_lock%' AND state = 'idle' AND datname = current_database()`)
	}
	// Now the waiter polls, until it is listening again.
	if err := holder.Release(t.Context(), held); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// In transaction mode, LISTEN would succeed, but the notifications would go to other clients.
func TestNobodyListensBehindPgBouncer(t *testing.T) {
	t.Parallel()
	d := pgBouncer(t)
	holder, waiter := newClient(t, d), newClient(t, d)
	held := acquire(t, holder, mutex("k", time.Hour))
	done := waiter.wait(t, "k")
	waiter.await(t, 1, "SELECT * FROM pg_backend_pid()")
	waiter.await(t, waiter.sent("")+20, "")
	if n := waiter.sent(listen); n > 0 {
		t.Errorf("the client has sent LISTEN %d times", n)
	}
	if err := holder.Release(t.Context(), held); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A listener whose process is frozen would fill up the server's notification queue.
func TestTheServerEndsAListenerThatIsSilent(t *testing.T) {
	t.Parallel()
	d := postgres(t)
	if got := timeoutsOfListener(t, newClient(t, d)); !strings.HasPrefix(got, "2min 120000") {
		t.Errorf("got the timeouts %q, want two minutes each", got)
	}
}

// Like a plain proxy, pgagroal passes the server's process ID on. But it shares the session.
func TestAListenerBehindAProxySetsNoTimeout(t *testing.T) {
	t.Parallel()
	d := postgres(t)
	proxy := testserver.StartProxy(t, d.server.Addr)
	if got := timeoutsOfListener(t, newClientAt(t, d, proxy.Addr)); !strings.HasPrefix(got, "0 0") {
		t.Errorf("got the timeouts %q, want none", got)
	}
}

// timeoutsOfListener makes waiter listen, and returns that session's timeouts.
func timeoutsOfListener(t *testing.T, waiter *client) string {
	var timeouts []string
	waiter.listens = func(conn *pgx.Conn) {
		results, _ := conn.PgConn().Exec(t.Context(), "SHOW idle_session_timeout; SHOW tcp_user_timeout").ReadAll()
		for _, r := range results {
			timeouts = append(timeouts, string(r.Rows[0][0]))
		}
	}
	acquire(t, waiter, mutex("k", time.Hour))
	waiter.wait(t, "k")
	waiter.await(t, 1, listen)
	waiter.mu.Lock()
	defer waiter.mu.Unlock()
	return strings.Join(timeouts, " ")
}
