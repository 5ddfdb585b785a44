package clients

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A costedLibrary is a SQL library with a program that repeats a transaction on it.
//
// The program opens DATABASE_URL with a pool of one connection, and keeps its locks in memory. It reads
// orders of two numbers, KEYS and COUNT. For each, it runs COUNT transactions, and prints "done". Each
// transaction locks the mutexes key/0 to key/KEYS-1, with a wait limit and a maximum hold, and sends
// "UPDATE counter SET value = value + 1". If KEYS is 0, it is the library's plain transaction.
type costedLibrary struct {
	name    string
	dialect fencesql.Dialect
	trips   int // of a locked transaction, without the one of its work
	command func(testing.TB) *exec.Cmd
}

func costedLibraries() []costedLibrary {
	return slices.Concat(costedInGo(), costedInPython(), costedInNode())
}

func costedInGo() []costedLibrary {
	library := func(name string, dialect fencesql.Dialect, trips int) costedLibrary {
		return costedLibrary{"Go/" + name, dialect, trips, func(t testing.TB) *exec.Cmd {
			program := filepath.Join(t.TempDir(), "repeater")
			output(t, exec.CommandContext(t.Context(), "go", "build", fastLink, "-o", program, "./testdata/repeater"))
			return exec.CommandContext(t.Context(), program, name)
		}}
	}
	return []costedLibrary{
		library("sql", fencesql.PostgreSQL, 4),
		library("pgx", fencesql.PostgreSQL, 4),
		library("mysql", fencesql.MySQL, 8), // two of them turn autocommit off and on
	}
}

func costedInPython() []costedLibrary {
	library := func(name string, dialect fencesql.Dialect, trips int) costedLibrary {
		return costedLibrary{"Python/" + name, dialect, trips, func(t testing.TB) *exec.Cmd {
			return python(t, "python-transactions", "repeater.py", name)
		}}
	}
	return []costedLibrary{
		library("psycopg", fencesql.PostgreSQL, 4),
		library("async_psycopg", fencesql.PostgreSQL, 4),
		library("asyncpg", fencesql.PostgreSQL, 4),
		library("django", fencesql.PostgreSQL, 4),
		library("session", fencesql.PostgreSQL, 4),
		library("async_session_on_asyncpg", fencesql.PostgreSQL, 5), // SQLAlchemy prepares the fence for each token
		library("async_session_on_psycopg", fencesql.PostgreSQL, 7), // a second transaction asks whether the commit was a rollback
		library("session_on_mysql", fencesql.MySQL, 6),
	}
}

func TestTransactionRoundTrips(t *testing.T) {
	t.Parallel()
	for _, library := range costedLibraries() {
		t.Run(library.name, func(t *testing.T) {
			r := startRepeater(t, library)
			for _, keys := range []int{1, 4, 100} {
				r.repeat(t, keys, warmUp)
				// A pool may check a connection that has been idle, as after a freeze, so the fewest trips count.
				fewest := r.repeat(t, keys, 1)
				for range 3 {
					fewest = min(fewest, r.repeat(t, keys, 1))
				}
				if fewest != library.trips {
					t.Errorf("%d keys: got %d round trips, want %d", keys, fewest, library.trips)
				}
			}
		})
	}
}

// BenchmarkTransaction measures the one call beside a plain transaction, with 1 ms of latency on each
// request to the database. The locks are in memory, so the figures lack the round trips to a store.
func BenchmarkTransaction(b *testing.B) {
	for _, library := range costedLibraries() {
		b.Run(library.name, func(b *testing.B) {
			r := startRepeater(b, library)
			r.proxy.Delay(testserver.Requests, time.Millisecond)
			for keys, name := range []string{0: "plain", 1: "1 key", 4: "4 keys"} {
				if name == "" {
					continue
				}
				b.Run(name, func(b *testing.B) {
					r.repeat(b, keys, warmUp)
					b.ResetTimer()
					b.ReportMetric(float64(r.repeat(b, keys, b.N))/float64(b.N), "trips/op")
				})
			}
		})
	}
}

// warmUp is enough transactions to connect, and to prepare the statements that a driver caches.
const warmUp = 10

// A repeater is the running program of a costedLibrary.
type repeater struct {
	proxy  *testserver.Proxy // between the program and the database
	orders io.Writer
	output *bufio.Reader
	errors *testserver.Output
	trips  atomic.Int64
}

func startRepeater(t testing.TB, library costedLibrary) *repeater {
	db, source := emptyDatabase(t, library.dialect, "UTF8")
	for _, statement := range []string{fencesql.Migration(library.dialect), "CREATE TABLE counter AS SELECT 0 AS value"} {
		_, err := db.Exec(statement)
		must(t, err)
	}

	address, err := url.Parse(source)
	must(t, err)
	r := &repeater{proxy: testserver.StartProxy(t, address.Host), errors: new(testserver.Output)}
	address.Host = r.proxy.Addr
	var awaitsReply atomic.Bool
	r.proxy.Watch(func(direction testserver.Direction) {
		isRequest := direction == testserver.Requests
		if wasRequest := awaitsReply.Swap(isRequest); wasRequest && !isRequest {
			r.trips.Add(1)
		}
	})

	cmd := library.command(t)
	cmd.Env = append(cmd.Environ(), "DATABASE_URL="+address.String())
	cmd.Stderr = r.errors
	r.orders, err = cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	r.output = bufio.NewReader(stdout)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended with the test's context
		_ = cmd.Wait()
	})
	return r
}

// repeat runs count transactions, and returns their round trips, without those of the work.
func (r *repeater) repeat(t testing.TB, keys, count int) (trips int) {
	t.Helper()
	before := r.trips.Load()
	fmt.Fprintln(r.orders, keys, count)
	if line, err := r.output.ReadString('\n'); strings.TrimSpace(line) != "done" {
		t.Fatalf("got %q and %v, want done\n%s", line, err, r.errors)
	}
	return int(r.trips.Load()-before) - count
}
