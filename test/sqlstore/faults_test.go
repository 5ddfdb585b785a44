package sqlstore_test

import (
	"bufio"
	"context"
	"database/sql"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
)

var faultsFor = flag.Duration("sqlstore.faults", 8*time.Second, "how long each database is made to fail")

const faultsTTL = 2 * time.Second

// The server is killed and restarted, connections are reset, and requests are delayed. Clients are
// paused between a read and a write. Even so, two clients never hold the lock at the same time, and
// tokens increase.
func TestNobodyOverlapsWhileDatabasesFail(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *database{
		"PostgreSQL": postgresWithFsync,
		"MariaDB": func(t *testing.T) *database {
			return onMariaDB(t, testserver.StartMariaDB(t, "--innodb-flush-log-at-trx-commit=1"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := start(t)
			var (
				proxies []*testserver.Proxy
				clients []*pawl.Client
			)
			for range 4 {
				p := testserver.StartProxy(t, d.server.Addr)
				store, traits := sqlstore.Records(d.connect(p.Addr), d.dialect)
				client, err := pawl.New(record.New(pausing{store}, traits), &pawl.Options{TTL: faultsTTL})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { client.Close() })
				proxies, clients = append(proxies, p), append(clients, client)
			}
			one := func() *testserver.Proxy { return proxies[rand.IntN(len(proxies))] }
			recipetest.Faults(t, *faultsFor, time.Second, clients, map[string]func(){
				"killed": func() {
					d.server.Kill()
					d.server.Start()
				},
				"cut":  func() { one().Reset() },
				"late": func() { one().Hold(testserver.Requests, rand.N(2*faultsTTL)) },
				"lost answers": func() {
					p := one()
					p.Drop(testserver.Replies)
					time.Sleep(rand.N(500 * time.Millisecond))
					p.Heal()
					p.Reset()
				},
			})
		})
	}
}

func postgresWithFsync(t *testing.T) *database {
	d := ownPostgres(t)
	for _, query := range []string{"ALTER SYSTEM SET fsync = on", "SELECT pg_reload_conf()"} {
		if _, err := d.open().ExecContext(t.Context(), query); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// A pausing store simulates a client that is sometimes paused between reading a record and writing it.
type pausing struct{ record.Store }

func (p pausing) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	if rand.IntN(50) == 0 {
		time.Sleep(rand.N(2 * faultsTTL))
		ctx = context.WithoutCancel(ctx) // as if the deadline was checked just before the pause
	}
	return p.Store.Swap(ctx, key, old, w)
}

// childEnv passes the SQLite data source to the child processes that get killed.
const childEnv = "PAWL_TEST_SQLITE_CHILD"

// lockUntilKilled repeatedly acquires and releases a lock. While the lease is valid, it prints the ID,
// the token, the time of the request, and the current time.
func lockUntilKilled(source string) error {
	db, err := sql.Open("sqlite", source)
	if err != nil {
		return err
	}
	client, err := pawl.New(sqlstore.New(db, sqlstore.SQLite), &pawl.Options{TTL: 500 * time.Millisecond})
	if err != nil {
		return err
	}
	for {
		sent := time.Now()
		lease, err := client.Mutex("k").Acquire(context.Background())
		if err != nil {
			continue // other processes kept the file busy
		}
		for range 3 {
			if now := time.Now(); lease.Valid() {
				fmt.Println(lease.ID(), lease.Token().Number, sent.UnixNano(), now.UnixNano())
			}
			time.Sleep(rand.N(3 * time.Millisecond))
		}
		_ = lease.Release(context.Background())
	}
}

// Processes continuously write to an SQLite file, and are killed. Even so, two never hold the lock at
// the same time, and tokens increase.
func TestNobodyOverlapsWhileWritersOfSQLiteAreKilled(t *testing.T) {
	for _, journal := range []string{"delete", "wal"} {
		t.Run(journal, func(t *testing.T) {
			if testing.Short() {
				t.Skip("takes some seconds")
			}
			t.Parallel()
			source := "file:" + testserver.SQLiteFile(t) + "?_pragma=busy_timeout(30000)&_pragma=synchronous(full)&_pragma=journal_mode(" + journal + ")"
			if err := sqlstore.Migrate(t.Context(), connect(t, "sqlite", source), sqlstore.SQLite); err != nil {
				t.Fatal(err)
			}
			var (
				saw   history.History
				all   sync.WaitGroup
				kills atomic.Int64
				end   = time.Now().Add(*faultsFor)
			)
			for range 3 {
				all.Go(func() {
					for time.Now().Before(end) {
						if err := killWriter(t.Context(), source, &saw); err != nil {
							t.Error(err)
							return
						}
						kills.Add(1)
					}
				})
			}
			all.Wait()
			t.Logf("%d leases, %d processes killed", saw.Holds(), kills.Load())
			for _, v := range saw.Check() {
				t.Error(v)
			}
		})
	}
}

// killWriter starts a process, and kills it some time after it got the lock. It records what
// the process has printed.
func killWriter(ctx context.Context, source string, saw *history.History) error {
	ctx, kill := context.WithTimeout(ctx, 2*time.Minute)
	defer kill()
	var failed strings.Builder
	child := exec.CommandContext(ctx, os.Args[0])
	child.Env = append(os.Environ(), childEnv+"="+source)
	child.Stderr = &failed
	out, err := child.StdoutPipe()
	if err != nil {
		return err
	}
	if err := child.Start(); err != nil {
		return err
	}
	var (
		id   string
		hold int
	)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var (
			c         = mutex("k", 0)
			sent, now int64
		)
		if _, err := fmt.Sscan(lines.Text(), &c.ID, &c.Grant.Token, &sent, &now); err != nil {
			return fmt.Errorf("%q: %w", lines.Text(), err)
		}
		if id == "" {
			time.AfterFunc(rand.N(time.Second), kill)
		}
		if c.ID != id {
			id, hold = c.ID, saw.Granted(c, time.Unix(0, sent), time.Unix(0, now))
		}
		saw.Renewed(hold, time.Unix(0, now), 0) // the process relied on the lease until then
	}
	_ = child.Wait() // it was killed
	if id == "" || failed.Len() > 0 {
		return fmt.Errorf("a process got the lock %q and failed: %s", id, &failed)
	}
	return nil
}
