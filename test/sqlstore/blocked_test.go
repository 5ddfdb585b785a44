package sqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// These tests cover an application's transaction that blocks grants: any write transaction on SQLite,
// and on PostgreSQL one that has locked the key's row, as a foreign key does.

func begin(t *testing.T, db *sql.DB, level sql.IsolationLevel) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	return tx
}

// block begins a transaction that blocks the grants of key, whose holder is id.
func block(t *testing.T, db *sql.DB, d sqlstore.Dialect, key, id string) *sql.Tx {
	t.Helper()
	tx := begin(t, db, sql.LevelDefault)
	query := map[sqlstore.Dialect]string{
		sqlstore.PostgreSQL: fmt.Sprintf(`SELECT count(*) FROM (SELECT FROM pawl_lock WHERE strpos(state, '%s') > 0 FOR KEY SHARE) AS held`, id),
		sqlstore.SQLite:     fmt.Sprintf(`UPDATE pawl_lock SET version = version WHERE name = CAST(x'%x' AS TEXT) RETURNING 1`, key),
	}[d]
	var rows int
	if err := tx.QueryRowContext(t.Context(), query).Scan(&rows); err != nil || rows == 0 {
		t.Fatalf("got %d locked rows and %v, want the row of %q", rows, err, key)
	}
	return tx
}

func TestNobodyGetsABlockedKeyBeforeTheCommit(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, d *database) {
		db := d.open()
		a, b := sqlstore.New(db, d.dialect), sqlstore.New(d.open(), d.dialect)
		held := acquire(t, a, mutex(t.Name(), 50*time.Millisecond))
		tx := block(t, db, d.dialect, held.Key, held.ID)

		next := mutex(t.Name(), time.Minute)
		want(t, "the end of the lease", b.Wait(t.Context(), next, nil), nil)
		busyBehindTransaction(t, b, next.Key)
		want(t, "commit", tx.Commit(), nil)
		acquire(t, b, next)
	}
	on(t, "PostgreSQL", postgres, test)
	on(t, "SQLite", sqliteFile, test)
}

func TestABlockedKeyIsStillRenewedAndQueuedFor(t *testing.T) {
	t.Parallel()
	on(t, "PostgreSQL", postgres, func(t *testing.T, d *database) {
		db := d.open()
		a, b := sqlstore.New(db, d.dialect), sqlstore.New(d.open(), d.dialect)
		held := acquire(t, a, mutex(t.Name(), time.Minute))
		tx := block(t, db, d.dialect, held.Key, held.ID)

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		waits := mutex(t.Name(), time.Minute)
		waits.Queue = true
		if _, err := b.Acquire(ctx, waits); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("a waiter: got %v, want a place in the queue", err)
		}
		if _, err := a.Renew(ctx, held); err != nil {
			t.Errorf("a renewal during the transaction: %v", err)
		}
		if err := a.Release(ctx, held); err != nil {
			t.Errorf("a release during the transaction: %v", err)
		}
		// The waiter now tries to get the lock. Its blocked grant must not block other requests either.
		granted := make(chan error, 1)
		go func() {
			for {
				_, err := b.Acquire(ctx, waits)
				if !errors.Is(err, driver.ErrHeld) {
					granted <- err
					return
				}
			}
		}()
		other := mutex(t.Name(), time.Minute)
		other.Queue = true
		if _, err := a.Acquire(ctx, other); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("a second waiter: got %v, want a place in the queue", err)
		}
		if err := tx.Commit(); err != nil {
			t.Error(err)
		}
		if err := <-granted; err != nil {
			t.Errorf("the first waiter, after the transaction: %v", err)
		}
	})
}

// The readers can't be granted the lock before the commit. If their requests blocked in the server, or
// queued ahead of the renewals, neither they nor the renewals would get a response.
func TestReadersOfTheSameClientStarveNoRenewal(t *testing.T) {
	testserver.Needs(t, testserver.RaceDetector)
	on(t, "PostgreSQL", postgres, func(t *testing.T, d *database) {
		for _, readers := range []int{8, 80} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			var waiting atomic.Int32
			client, err := pawl.New(d.backend(d.open()), &pawl.Options{
				TTL: time.Minute, Observer: &pawl.Observer{Waiting: func(string, *pawl.HeldError) { waiting.Add(1) }},
			})
			want(t, "client", err, nil)
			defer client.Close()
			lock := client.ReadLock(fmt.Sprint("k", readers))
			lease, err := lock.Acquire(ctx)
			want(t, "acquire", err, nil)
			tx := block(t, d.open(), d.dialect, lease.Key(), lease.ID())
			together(t, 1+readers, func(i int) error {
				if i > 0 {
					return lock.Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
				}
				defer tx.Rollback()
				for renewals := 0; renewals < 10; { // no delay, so that a renewal comes between any two grants
					if int(waiting.Load()) >= readers {
						renewals++
					}
					if err := errors.Join(lease.Renew(ctx), ctx.Err()); err != nil {
						return err
					}
				}
				return tx.Commit()
			})
		}
	})
}
