package bench_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
	"github.com/pawlock/pawl/storeurl"
)

// TestHotKeyOnPostgres compares pawl with pg_advisory_xact_lock on one key, on a server that flushes its
// log. Each holder updates a row, works for 1 ms, and commits. Each client has its own connections.
// The subtests are ROUTE/CLIENTSxCALLERS.
func TestHotKeyOnPostgres(t *testing.T) {
	server := startFlushingPostgres(t)
	if _, err := postgres(t, []string{server.Addr}).Exec("CREATE TABLE account AS SELECT 0 AS n"); err != nil {
		t.Fatal(err)
	}
	table := newReport(t, "A hot key on PostgreSQL").table("pawl / pg_advisory_xact_lock",
		"route", "clients × callers", "ratio", "locks a second", "longest wait")

	for _, route := range []struct{ name, addr string }{
		{"loopback", server.Addr},
		{"delay", delayed(t, []string{server.Addr})[0]},
		{"PgBouncer", testserver.StartPgBouncerWithPool(t, server, 40).Addr},
	} {
		url := "postgres://postgres@" + route.addr + "/postgres?sslmode=disable&default_query_exec_mode=exec"
		for _, shape := range [][2]int{{2, 16}, {4, 2}, {8, 1}} {
			t.Run(fmt.Sprintf("%s/%dx%d", route.name, shape[0], shape[1]), func(t *testing.T) {
				var ours, theirs []hotCaller
				for range shape[0] {
					db := openDB(t, "pgx", url)
					ours = append(ours, slices.Repeat([]hotCaller{underPawl(t, url, db)}, shape[1])...)
					theirs = append(theirs, slices.Repeat([]hotCaller{underAdvisoryLock(db)}, shape[1])...)
				}

				var rates [2][]float64
				var waits [2][]time.Duration
				var ratios []float64
				for round := -1; round < *rounds; round++ { // the first one warms up
					for i, callers := range [][]hotCaller{ours, theirs} {
						if rate, wait := runHotKey(t, callers); round >= 0 {
							rates[i], waits[i] = append(rates[i], rate), append(waits[i], wait)
						}
					}
					if round >= 0 {
						ratios = append(ratios, rates[0][round]/rates[1][round])
					}
				}
				table.row(route.name, fmt.Sprint(shape[0], " × ", shape[1]), fmt.Sprintf("%.2f", median(ratios)),
					fmt.Sprintf("%.0f / %.0f", median(rates[0]), median(rates[1])), fmt.Sprint(quantile(waits[0], 50), " / ", quantile(waits[1], 50)))
			})
		}
	}
}

// A hotCaller locks the key, calls work in a transaction, and commits.
type hotCaller func(work func(tx *sql.Tx, token uint64) error) error

func inTransaction(db *sql.DB, work func(*sql.Tx) error) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func underPawl(t *testing.T, url string, db *sql.DB) hotCaller {
	store, err := storeurl.Open(url, pgnotify.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	client, err := pawl.New(store, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })

	return func(work func(*sql.Tx, uint64) error) error {
		return client.Mutex("hot").Do(context.Background(), func(_ context.Context, lease *pawl.Lease) error {
			return inTransaction(db, func(tx *sql.Tx) error { return work(tx, lease.Token().Number) })
		})
	}
}

func underAdvisoryLock(db *sql.DB) hotCaller {
	return func(work func(*sql.Tx, uint64) error) error {
		return inTransaction(db, func(tx *sql.Tx) error {
			if _, err := tx.Exec("SELECT pg_advisory_xact_lock(1)"); err != nil {
				return err
			}
			return work(tx, 0)
		})
	}
}

// runHotKey runs the callers for one period. It returns the locks a second, and the longest wait.
func runHotKey(t *testing.T, callers []hotCaller) (rate float64, longest time.Duration) {
	guard, name := newGuard(t), &peer{name: "hot"}
	var mu sync.Mutex
	var locks int
	var running sync.WaitGroup
	start := time.Now()
	for _, call := range callers {
		running.Go(func() {
			for began := start; began.Sub(start) < *period; began = time.Now() {
				err := call(func(tx *sql.Tx, token uint64) error {
					guard.enter(name, "hot", token)
					defer guard.leave(name, "hot")
					mu.Lock()
					locks++
					longest = max(longest, time.Since(began))
					mu.Unlock()

					_, err := tx.Exec("UPDATE account SET n = n + 1")
					time.Sleep(time.Millisecond)
					return err
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	return float64(locks) / time.Since(start).Seconds(), longest
}
