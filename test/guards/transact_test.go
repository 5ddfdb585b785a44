package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/memory"
)

func memoryClient(t testing.TB) *pawl.Client {
	t.Helper()
	client, err := pawl.New(memory.New(nil), &pawl.Options{TTL: time.Hour})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// lose takes key from its holder, and returns when the holder's ctx is cancelled.
func lose(ctx context.Context, t *testing.T, client *pawl.Client, key string) {
	t.Helper()
	forceRelease(t, client, key)
	<-ctx.Done()
}

func forceRelease(t *testing.T, client *pawl.Client, key string) {
	t.Helper()
	state, err := client.Inspect(t.Context(), key)
	must(t, err)
	must(t, client.ForceRelease(t.Context(), key, state.Holders[0].ID, "test"))
}

func wantFree(t *testing.T, client *pawl.Client, key string) {
	t.Helper()
	lease, err := client.Mutex(key).TryAcquire(t.Context())
	if err != nil {
		t.Fatalf("got %v, want %q to be free", err, key)
	}
	must(t, lease.Release(t.Context()))
}

func TestTransact(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d *database) {
		db := d.open()
		guard := fencesql.New(db, d.dialect)
		client := memoryClient(t).With(pawl.Options{RenewEvery: 20 * time.Millisecond})

		// writeAnd returns work that appends a row for key, and then calls next.
		writeAnd := func(key string, next func(context.Context) error) func(context.Context, *sql.Tx) error {
			return func(ctx context.Context, tx *sql.Tx) error {
				if err := d.append(ctx, tx, key, "x"); err != nil {
					return err
				}
				return next(ctx)
			}
		}
		write := func(key string) func(context.Context, *sql.Tx) error {
			return writeAnd(key, func(context.Context) error { return nil })
		}
		wantRows := func(t *testing.T, key string, want int) {
			t.Helper()
			if got := d.read(t, db, key); len(got) != want {
				t.Errorf("got the rows %q, want %d", got, want)
			}
		}
		seeLaterToken := func(t *testing.T, key string) {
			t.Helper()
			must(t, fence.Raise(pawl.ContextWithToken(t.Context(), pawl.Token{Key: key, Number: 1 << 52}), guard, key))
		}

		t.Run("commits, fences the key and releases", func(t *testing.T) {
			must(t, guard.Transact(t.Context(), client.Mutex("ok"), write("ok")))
			wantRows(t, "ok", 1)
			wantFree(t, client, "ok")
			err := fence.Raise(pawl.ContextWithToken(t.Context(), pawl.Token{Key: "ok", Number: 1}), guard, "ok")
			if !errors.Is(err, fence.ErrStale) {
				t.Errorf("an earlier token: got %v, want ErrStale", err)
			}
		})

		t.Run("returns the work's own error", func(t *testing.T) {
			err := guard.Transact(t.Context(), client.Mutex("fails"), writeAnd("fails", func(context.Context) error { return fs.ErrNotExist }))
			if err != fs.ErrNotExist {
				t.Errorf("got %#v, want the very error of the work", err)
			}
			err = guard.Do(t.Context(), "r", pawl.Token{Key: "k", Number: 1}, func(context.Context) error { return fs.ErrNotExist })
			if err != fs.ErrNotExist {
				t.Errorf("Do: got %#v, want the very error of the write", err)
			}
			wantRows(t, "fails", 0)
			wantFree(t, client, "fails")
		})

		t.Run("rolls back after a panic", func(t *testing.T) {
			defer func() {
				if got := recover(); got != "bug" {
					t.Errorf("got %v, want the panic", got)
				}
				must(t, guard.Transact(t.Context(), client.Mutex("panics"), write("panics")))
				wantRows(t, "panics", 1)
			}()
			_ = guard.Transact(t.Context(), client.Mutex("panics"), writeAnd("panics", func(context.Context) error { panic("bug") }))
		})

		t.Run("commits nothing after a loss that the work ignores", func(t *testing.T) {
			err := guard.Transact(t.Context(), client.Mutex("lost"), writeAnd("lost", func(ctx context.Context) error {
				lose(ctx, t, client, "lost")
				return nil
			}))
			if !errors.Is(err, pawl.ErrLost) || errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want ErrLost alone", err)
			}
			wantRows(t, "lost", 0)
		})

		t.Run("commits nothing after a hang-up that the work ignores", func(t *testing.T) {
			ctx, hangUp := context.WithCancel(t.Context())
			err := guard.Transact(ctx, client.Mutex("hang-up"), writeAnd("hang-up", func(context.Context) error {
				hangUp()
				return nil
			}))
			if !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want the context's error", err)
			}
			wantRows(t, "hang-up", 0)
			wantFree(t, client, "hang-up")
		})

		t.Run("a lost holder whose work hangs does not block the next", func(t *testing.T) {
			err := guard.Transact(t.Context(), client.Mutex("hangs"), writeAnd("hangs", func(ctx context.Context) error {
				lose(ctx, t, client, "hangs")
				return guard.Transact(t.Context(), client.Mutex("hangs"), write("hangs"))
			}))
			if !errors.Is(err, pawl.ErrLost) {
				t.Errorf("got %v, want ErrLost", err)
			}
			wantRows(t, "hangs", 1)
		})

		t.Run("fences each key of a Multi", func(t *testing.T) {
			for _, stale := range []string{"a", "b"} {
				both := client.Multi(client.Mutex(stale+"/b"), client.WriteLock(stale+"/a"))
				must(t, guard.TransactMulti(t.Context(), both, write(stale)))
				seeLaterToken(t, stale+"/"+stale)
				if err := guard.TransactMulti(t.Context(), both, write(stale)); !errors.Is(err, fence.ErrStale) {
					t.Errorf("with a stale token for %s: got %v, want ErrStale", stale, err)
				}
				wantRows(t, stale, 1)
			}
		})

		t.Run("obeys a later reader, and another lock", func(t *testing.T) {
			both := client.Multi(client.Mutex("50%/a"), client.Mutex("50%/b"))
			must(t, guard.TransactMulti(t.Context(), both, write("percent")))
			must(t, fence.Raise(pawl.ContextWithToken(t.Context(), pawl.Token{Key: "50%/b", Shared: true, Number: 1 << 52}), guard, "50%/b"))
			if err := guard.TransactMulti(t.Context(), both, write("percent")); !errors.Is(err, fence.ErrStale) {
				t.Errorf("after a later reader: got %v, want ErrStale", err)
			}

			must(t, fence.Raise(pawl.ContextWithToken(t.Context(), pawl.Token{Key: "another", Number: 1}), guard, "taken"))
			if err := guard.Transact(t.Context(), client.Mutex("taken"), write("percent")); !errors.As(err, new(*fence.OtherLockError)) {
				t.Errorf("on the row of another lock: got %v, want an OtherLockError", err)
			}
			wantRows(t, "percent", 1)
		})

		t.Run("fences a key that is not ASCII", func(t *testing.T) {
			both := client.Multi(client.Mutex("e"), client.Mutex("é"))
			must(t, guard.TransactMulti(t.Context(), both, write("accent")))
			seeLaterToken(t, "é")
			if err := guard.TransactMulti(t.Context(), both, write("accent")); !errors.Is(err, fence.ErrStale) {
				t.Errorf("got %v, want ErrStale", err)
			}
			wantRows(t, "accent", 1)
		})

		t.Run("refuses a share and a long key before the wait", func(t *testing.T) {
			long := strings.Repeat("k", fence.MaxResource+1)
			for _, key := range []string{"share", long} {
				rival, err := client.Mutex(key).Acquire(t.Context())
				must(t, err)
				defer rival.Release(t.Context())
			}

			impatient := client.With(pawl.Options{Wait: time.Millisecond})
			for _, lock := range []*pawl.Lock{impatient.ReadLock("share"), impatient.Semaphore("share", 2), impatient.Mutex(long)} {
				if err := guard.Transact(t.Context(), lock, write("share")); !errors.Is(err, pawl.ErrInvalid) {
					t.Errorf("got %v, want ErrInvalid", err)
				}
				if err := guard.TransactMulti(t.Context(), impatient.Multi(client.Mutex("a"), lock), write("share")); !errors.Is(err, pawl.ErrInvalid) {
					t.Errorf("in a Multi: got %v, want ErrInvalid", err)
				}
			}
			wantRows(t, "share", 0)
		})

		t.Run("refuses a second transaction inside the work", func(t *testing.T) {
			err := guard.Transact(t.Context(), client.Mutex("outer"), writeAnd("outer", func(ctx context.Context) error {
				return guard.Transact(ctx, client.Mutex("inner"), write("inner"))
			}))
			if !errors.Is(err, fence.ErrNested) || !strings.Contains(err.Error(), "TransactMulti") {
				t.Errorf("got %v, want ErrNested with advice", err)
			}
		})

		t.Run("another database does not hide the enclosing transaction", func(t *testing.T) {
			other := fencesql.New(sqliteFile(t).open(), fencesql.SQLite)
			err := guard.Transact(t.Context(), client.Mutex("outer"), func(ctx context.Context, _ *sql.Tx) error {
				return other.Transact(ctx, client.Mutex("between"), func(ctx context.Context, _ *sql.Tx) error {
					return guard.Transact(ctx, client.Mutex("inner"), write("inner"))
				})
			})
			if !errors.Is(err, fence.ErrNested) {
				t.Errorf("got %v, want ErrNested", err)
			}
		})

		t.Run("a finished transaction encloses nothing", func(t *testing.T) {
			var later context.Context
			must(t, guard.Transact(t.Context(), client.Mutex("first"), func(ctx context.Context, _ *sql.Tx) error {
				later = context.WithoutCancel(ctx)
				return nil
			}))
			must(t, guard.Transact(later, client.Mutex("follow-up"), write("follow-up")))
		})

		t.Run("an interrupted Once can ask for a retry", func(t *testing.T) {
			job := client.Once("interrupted job", 24*time.Hour)
			ctx, interrupt := context.WithCancelCause(t.Context())
			_, err := guard.TransactOnce(ctx, job, func(ctx context.Context, _ *sql.Tx) error {
				interrupt(fs.ErrClosed)
				<-ctx.Done()
				return errors.Join(pawl.ErrRetry, ctx.Err())
			})
			if !errors.Is(err, pawl.ErrRetry) || !errors.Is(err, fs.ErrClosed) {
				t.Errorf("got %v, want ErrRetry and the context's cause", err)
			}
			if ran, err := guard.TransactOnce(t.Context(), job, write("retry")); !ran || err != nil {
				t.Errorf("got %t and %v for the retry, want a run", ran, err)
			}
		})

		t.Run("a Once counts only if its work was called", func(t *testing.T) {
			closed := d.open()
			must(t, closed.Close())
			down := fencesql.New(closed, d.dialect)
			job := client.Once("job", 24*time.Hour)

			if ran, err := down.TransactOnce(t.Context(), job, write("job")); ran || err == nil {
				t.Fatalf("without a database: got %t and %v, want an error and no run", ran, err)
			}
			wantFree(t, client, "job")
			if err := down.TransactMulti(t.Context(), client.Multi(job.Lock(), client.Mutex("beside")), write("job")); err == nil {
				t.Fatal("in a Multi, without a database: got no error")
			}

			var runs []bool
			for range 2 {
				ran, err := guard.TransactOnce(t.Context(), job, write("job"))
				must(t, err)
				runs = append(runs, ran)
			}
			if !slices.Equal(runs, []bool{true, false}) {
				t.Errorf("got the runs %v, want only the first", runs)
			}
			wantRows(t, "job", 1)
		})

		t.Run("a Once whose work fails counts", func(t *testing.T) {
			job := client.Once("failing job", 24*time.Hour)
			fail := func(context.Context, *sql.Tx) error { return fs.ErrNotExist }
			if ran, err := guard.TransactOnce(t.Context(), job, fail); !ran || err != fs.ErrNotExist {
				t.Errorf("got %t and %v, want a run with the work's error", ran, err)
			}
			if ran, err := guard.TransactOnce(t.Context(), job, fail); ran || err != nil {
				t.Errorf("got %t and %v, want a skip", ran, err)
			}
		})
	})
}

func TestTheWaitForABlockedRowCountsAgainstTheWaitLimit(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *database{"PostgreSQL": postgres, "MariaDB": mariaDB} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, client := start(t), memoryClient(t)
			db := d.open()
			frozen := beginFenced(t, db, d.dialect, "k", 1)
			defer frozen.Rollback()

			// Only the Multi has a limit. It is short, so the wait for the row gets its minimum.
			locks := client.With(pawl.Options{Wait: 4 * time.Second}).Multi(client.Mutex("k"))
			ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
			defer cancel()
			began := time.Now()
			err := fencesql.New(db, d.dialect).TransactMulti(ctx, locks, func(context.Context, *sql.Tx) error { return nil })
			if took := time.Since(began); !errors.As(err, new(*pawl.Error)) || errors.Is(err, pawl.ErrHeld) || took < 5*time.Second {
				t.Errorf("got %v after %v, want a *pawl.Error other than ErrHeld, after at least 5s", err, took)
			}
			wantFree(t, client, "k")
		})
	}
}

// Otherwise the release could hand a lost claim over to the next goroutine.
func TestAStaleTokenMakesTheClientAskTheStore(t *testing.T) {
	db := sqliteFile(t).open()
	guard := fencesql.New(db, fencesql.SQLite)
	must(t, beginFenced(t, db, fencesql.SQLite, "k", 1<<52).Commit())

	var renewals atomic.Int32
	store := renewalCounter{memory.New(nil), &renewals}
	client, err := pawl.New(store, &pawl.Options{TTL: time.Hour})
	must(t, err)
	defer client.Close()

	err = guard.Transact(t.Context(), client.Mutex("k"), func(context.Context, *sql.Tx) error { return nil })
	if !errors.Is(err, fence.ErrStale) || renewals.Load() != 1 {
		t.Errorf("got %v and %d renewals, want ErrStale and one renewal", err, renewals.Load())
	}
}

type renewalCounter struct {
	driver.Backend
	renewals *atomic.Int32
}

func (c renewalCounter) Renew(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
	c.renewals.Add(1)
	return c.Backend.Renew(ctx, claim)
}
