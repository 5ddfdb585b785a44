package sqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

func TestOnlyTheFirstWaitersOfAQueueListen(t *testing.T) {
	t.Parallel()
	d := postgres(t)
	admin := d.open()
	holder := d.backend(admin)
	held := acquire(t, holder, mutex("k", time.Hour))

	const waiters = 12
	done := make(chan error, waiters)
	for place := 1; place <= waiters; place++ {
		backend := pgnotify.New(d.open())
		defer backend.Close()
		client, err := pawl.New(backend, &pawl.Options{TTL: time.Hour})
		want(t, "client", err, nil)
		defer client.Close()
		go func() {
			done <- client.Mutex("k").Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil })
		}()
		polltest.Until(t, "the waiter has queued", func() bool {
			state, err := holder.Inspect(t.Context(), "k", driver.Query{})
			return err == nil && state.Waiting == place
		})
	}

	listeners := func() (n int) {
		want(t, "count", admin.QueryRow("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'").Scan(&n), nil)
		return n
	}
	polltest.Until(t, "the first waiters listen", func() bool { return listeners() >= 8 })
	time.Sleep(500 * time.Millisecond) // for the others, if they wrongly do
	if got := listeners(); got != 8 {
		t.Errorf("got %d listeners, want 8", got)
	}

	want(t, "release", holder.Release(t.Context(), held), nil)
	for range waiters {
		want(t, "a waiter", <-done, nil)
	}
}

func TestPgpoolSendsNoRequestToItsStandby(t *testing.T) {
	t.Parallel()
	primary := testserver.StartPostgres(t)
	want(t, "migrate", sqlstore.Migrate(t.Context(), openPostgres(t, primary, "postgres", ""), sqlstore.PostgreSQL), nil)
	standby := testserver.StartStandby(t, primary)
	run(t, openPostgres(t, standby, "postgres", ""), "SELECT pg_wal_replay_pause()")
	db := openPostgres(t, testserver.StartPgpool(t, primary, standby), "postgres", "")

	var balanced bool
	want(t, "a plain read", db.QueryRow("SELECT current_setting('transaction_read_only') = 'on'").Scan(&balanced), nil)
	if !balanced {
		t.Fatal("Pgpool sends a plain read to the primary, so this test proves nothing")
	}

	b := sqlstore.New(db, sqlstore.PostgreSQL)
	for _, key := range []string{"key", "tür"} {
		held := acquire(t, b, mutex(key, time.Hour))
		want(t, "a second holder", try(t, sqlstore.New(db, sqlstore.PostgreSQL), mutex(key, time.Hour)), driver.ErrHeld)
		listsOnce(t, b, key)
		_, err := b.Renew(t.Context(), held)
		want(t, "renew", err, nil)
		want(t, "release", b.Release(t.Context(), held), nil)
		acquire(t, b, mutex(key, time.Hour))
	}
}

// pg_restore adds the primary key last. A second row for a key would make that fail, and give two holders.
func TestNoRowIsCreatedWhileTheTableHasNoPrimaryKey(t *testing.T) {
	t.Parallel()
	d := postgres(t)
	db := d.open()
	b := d.backend(db)

	run(t, db, "ALTER TABLE pawl_lock DROP CONSTRAINT pawl_lock_pkey")
	err := try(t, b, mutex("k", time.Hour))
	if !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "ADD PRIMARY KEY") {
		t.Errorf("got %v, want a refusal that names the cure", err)
	}

	run(t, db, "ALTER TABLE pawl_lock ADD PRIMARY KEY (name)")
	acquire(t, b, mutex("k", time.Hour))
}

func TestALossInAFullPoolNamesTheCure(t *testing.T) {
	t.Parallel()
	d := postgres(t)
	for name, open := range map[string]func(*testing.T) *sql.DB{
		"sql.DB": func(*testing.T) *sql.DB {
			db := d.open()
			db.SetMaxOpenConns(1)
			return db
		},
		"pgxpool": func(t *testing.T) *sql.DB {
			pool, err := pgxpool.New(t.Context(), d.source(d.addr())+"&pool_max_conns=1")
			want(t, "pool", err, nil)
			t.Cleanup(pool.Close)
			return stdlib.OpenDBFromPool(pool)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := open(t)
			// The first renewal gives up a fifth of the TTL before the expiry, which outlasts a freeze.
			client, err := pawl.New(sqlstore.New(db, d.dialect), &pawl.Options{TTL: 22 * time.Second, RenewEvery: time.Second})
			want(t, "client", err, nil)
			defer client.Close()

			err = client.Mutex(name).Do(t.Context(), func(ctx context.Context, _ *pawl.Lease) error {
				conn, err := db.Conn(ctx)
				want(t, "the application's connection", err, nil)
				defer conn.Close()
				<-ctx.Done()
				return nil
			})
			if !errors.Is(err, pawl.ErrLost) || !strings.Contains(err.Error(), "of their own") {
				t.Errorf("got %v, want a loss that names a separate pool", err)
			}
		})
	}
}

func TestADirtyReadOfALongRecordFindsIt(t *testing.T) {
	t.Parallel()
	server := testserver.SharedMariaDB(t)
	name := createDatabase(t, openMySQL(t, server, "test", ""), "")
	db := openMySQL(t, server, name, "tx_isolation='READ-UNCOMMITTED'")
	want(t, "migrate", sqlstore.Migrate(t.Context(), db, sqlstore.MySQL), nil)
	store, _ := sqlstore.Records(db, sqlstore.MySQL)
	run(t, db, "INSERT INTO pawl_lock VALUES ('k', 1, 1000000, '')")

	writing, stop := context.WithCancel(t.Context())
	together(t, 2, func(i int) error {
		if i == 0 {
			defer stop()
			for n := range 100 { // InnoDB writes so long a column after the rest of the row
				if _, err := db.Exec(fmt.Sprintf("UPDATE pawl_lock SET state = REPEAT('%d', 200000)", n%10)); err != nil {
					return err
				}
			}
			return nil
		}
		for writing.Err() == nil {
			if r, err := store.Load(t.Context(), "k"); err != nil || r.Version == "" {
				return fmt.Errorf("got the version %q and %v, want the row", r.Version, err)
			}
		}
		return nil
	})
}
