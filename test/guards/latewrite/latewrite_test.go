//go:build unix

package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// With LATEWRITE set, the test binary runs as the latewrite command.
func TestMain(m *testing.M) {
	if os.Getenv("LATEWRITE") != "" {
		main()
		return
	}
	os.Exit(testserver.Run(m))
}

// A worker is stopped until its lease has expired, and writes immediately when it is continued. By
// then, another worker has either written, or has read and is about to write.
func TestTheLateWriteOfAPausedWorker(t *testing.T) {
	for _, store := range []struct {
		name  string
		start func(t *testing.T) (url string, set func(balance int), balance func() string)
	}{{"PostgreSQL", startPostgres}, {"Redis", startRedis}} {
		t.Run(store.name, func(t *testing.T) {
			url, set, balance := store.start(t)
			t.Run("Unguarded", func(t *testing.T) {
				set(100)
				code, out := pausedWhileAnotherWrites(t, url, t.TempDir(), "-unguarded")
				if got := balance(); code != 0 || got != "110" {
					t.Errorf("the balance is %s, and the late worker ended with %d; want 110, the 5 of the other worker being lost:\n%s", got, code, out)
				}
				set(100)
				code, out = pausedUntilAnotherHasRead(t, url, t.TempDir(), "-unguarded")
				if got := balance(); code != 0 || got != "105" {
					t.Errorf("the balance is %s, and the late worker ended with %d; want 105, its own 10 being lost:\n%s", got, code, out)
				}
			})
			t.Run("Guarded", func(t *testing.T) {
				set(100)
				code, out := pausedWhileAnotherWrites(t, url, t.TempDir())
				if got := balance(); code != 79 || !strings.Contains(out, "refused") || got != "105" {
					t.Errorf("the balance is %s, and the late worker ended with %d; want 105 and a refusal:\n%s", got, code, out)
				}
				set(100)
				code, out = pausedUntilAnotherHasRead(t, url, t.TempDir())
				if got := balance(); code != 79 || !strings.Contains(out, "refused") || got != "105" {
					t.Errorf("late before the other wrote: the balance is %s, and the late worker ended with %d; want 105 and a refusal:\n%s", got, code, out)
				}
			})
		})
	}
}

// pausedWhileAnotherWrites starts a worker that adds 10, and stops it after it has read the balance.
// It lets another worker add 5, and continues the first. It returns the first worker's exit code and
// output.
func pausedWhileAnotherWrites(t *testing.T, url, locks string, flags ...string) (code int, out string) {
	t.Helper()
	first, other := overtaken(t, url, locks, flags)
	if code, out := other.end(); code != 0 || !strings.Contains(out, "wrote 105") {
		t.Fatalf("the other worker ended with %d, want it to write 105:\n%s", code, out)
	}
	return first.end()
}

// pausedUntilAnotherHasRead is like pausedWhileAnotherWrites, but continues the first worker between
// the other's read and write.
func pausedUntilAnotherHasRead(t *testing.T, url, locks string, flags ...string) (code int, out string) {
	t.Helper()
	first, other := overtaken(t, url, locks, flags)
	code, out = first.end()
	if code, out := other.end(); code != 0 || !strings.Contains(out, "wrote 105") {
		t.Fatalf("the other worker ended with %d, want it to write 105:\n%s", code, out)
	}
	return code, out
}

// overtaken returns a stopped worker whose lease has expired, and the next holder. Both have read the
// balance. The locks are in the directory locks.
//
// The first worker's TTL is an hour. That way a stall can't expire its lease before it has read, and
// it is not stopped in the middle of a renewal, which would block the store.
func overtaken(t *testing.T, url, locks string, flags []string) (first, other *worker) {
	t.Helper()
	flags = slices.Concat([]string{"-account", url, "-locks", locks, "-ttl", "1h"}, flags)
	first = startWorker(t, append(flags, "-add", "10")...)
	first.stop()
	shortenLease(t, locks)
	return first, startWorker(t, append(flags, "-add", "5")...)
}

// shortenLease renews the claim on the account with a very short TTL, so that it expires.
func shortenLease(t *testing.T, locks string) {
	t.Helper()
	store, err := file.New(locks)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	storetest.Shorten(t, store, "account", "", 100*time.Millisecond)
}

// A worker is a latewrite process that has read a balance of 100, and waits for a line of input.
type worker struct {
	t     *testing.T
	cmd   *exec.Cmd
	in    io.Writer
	lines *bufio.Scanner
}

func startWorker(t *testing.T, flags ...string) *worker {
	t.Helper()
	cmd := exec.Command(os.Args[0], append(flags, "-pause")...)
	cmd.Env = append(os.Environ(), "LATEWRITE=1", "GORACE=atexit_sleep_ms=0")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() }) // in case the test ends first
	w := &worker{t, cmd, in, bufio.NewScanner(out)}
	for w.lines.Scan() && w.lines.Text() != "read 100" {
	}
	if w.lines.Text() != "read 100" {
		t.Fatal("a worker ended before it had read the balance of 100")
	}
	return w
}

// stop sends SIGSTOP to w, and waits until it has stopped.
func (w *worker) stop() {
	w.t.Helper()
	w.signal(syscall.SIGSTOP)
	testserver.AwaitStop(w.t, w.cmd.Process.Pid)
}

// end continues w, lets it attempt its write, and returns its exit code and output.
func (w *worker) end() (code int, out string) {
	w.t.Helper()
	if _, err := fmt.Fprintln(w.in); err != nil {
		w.t.Fatal(err)
	}
	w.signal(syscall.SIGCONT)
	for w.lines.Scan() {
		out += w.lines.Text() + "\n"
	}
	w.cmd.Wait() // the caller checks the exit code
	return w.cmd.ProcessState.ExitCode(), out
}

func (w *worker) signal(s syscall.Signal) {
	w.t.Helper()
	if err := w.cmd.Process.Signal(s); err != nil {
		w.t.Fatal(err)
	}
}

func startPostgres(t *testing.T) (string, func(int), func() string) {
	url := "postgres://postgres@" + testserver.SharedPostgres(t).Addr + "/postgres?sslmode=disable"
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	exec := func(query string, args ...any) {
		if _, err := db.ExecContext(t.Context(), query, args...); err != nil {
			t.Fatal(err)
		}
	}
	exec("DROP SCHEMA public CASCADE; CREATE SCHEMA public") // the tests share the server, one at a time
	exec(fencesql.Migration(fencesql.PostgreSQL))
	exec("CREATE TABLE account (balance int)")
	exec("INSERT INTO account VALUES (0)")
	return url, func(balance int) { exec("UPDATE account SET balance = $1", balance) }, func() (balance string) {
		if err := db.QueryRowContext(t.Context(), "SELECT balance FROM account").Scan(&balance); err != nil {
			t.Fatal(err)
		}
		return balance
	}
}

func startRedis(t *testing.T) (string, func(int), func() string) {
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	return "redis://" + server.Addr + "?read_timeout=1m", func(balance int) { server.Do("SET", "account", balance) }, func() string { return server.Do("GET", "account").(string) }
}
