package sqlstore_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

func TestASlowCommitIsNoHolder(t *testing.T) {
	t.Parallel()
	db := postgres(t).open()
	run(t, db, `CREATE FUNCTION nap() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.02); RETURN NULL; END'`,
		`CREATE CONSTRAINT TRIGGER nap AFTER UPDATE ON pawl_lock INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nap()`)
	together(t, 3, func(int) error { return cycles(t, sqlstore.New(db, sqlstore.PostgreSQL), "k") })
}

func TestOperationsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.RaceDetector)
	const d = sqlstore.PostgreSQL
	daily := postgres(t)
	ctx, db := t.Context(), daily.open()
	t.Run("AReadOnlySession", func(t *testing.T) { switchover(t, daily.open(), d, "SET default_transaction_read_only = on") })
	t.Run("MoreReleasesThanConnections", func(t *testing.T) {
		unlimited := daily.open()
		unlimited.SetMaxOpenConns(0)
		unlimited.SetMaxIdleConns(2)
		b := sqlstore.New(unlimited, d)
		held := make([]driver.Claim, 2000)
		for i := range held {
			held[i] = acquire(t, b, mutex(fmt.Sprint("many", i), time.Hour))
		}
		together(t, len(held), func(i int) error { return b.Release(ctx, held[i]) })
		for h, err := range sqlstore.New(db, d).List(ctx, "many") {
			t.Errorf("%q is left, %v", h.Claim.Key, err)
		}
	})
	t.Run("PoolOfOne", func(t *testing.T) {
		pool, err := pgxpool.New(ctx, daily.source(daily.addr())+"&pool_max_conns=1")
		want(t, "pool", err, nil)
		defer pool.Close()
		b := pgnotify.New(stdlib.OpenDBFromPool(pool))
		defer b.Close()
		acquire(t, b, mutex("one", time.Second))
		next := mutex("one", time.Minute)
		want(t, "wait", b.Wait(ctx, next, nil), nil)
		want(t, "acquire", try(t, b, next), nil)
	})
}

// switchover makes the pool's only connection read-only with the statement demote, and checks that a
// renewal succeeds on a new connection.
func switchover(t *testing.T, db *sql.DB, d sqlstore.Dialect, demote string) {
	db.SetMaxOpenConns(1)
	b := sqlstore.New(db, d)
	held := acquire(t, b, mutex("switchover", time.Minute))
	run(t, db, demote)
	_, err := b.Renew(t.Context(), held)
	want(t, "renew", err, nil)
}

func TestOperationsOfMySQL(t *testing.T) {
	t.Parallel()
	on(t, "MariaDB", mariaDB, operationsOfMySQL)
	on(t, "MySQL", mySQL, operationsOfMySQL)
}

func operationsOfMySQL(t *testing.T, daily *database) {
	const d = sqlstore.MySQL
	open := func() *sql.DB {
		db := daily.open()
		db.SetMaxOpenConns(1)
		return db
	}
	ctx, db := t.Context(), open()
	t.Run("AReadOnlySession", func(t *testing.T) { switchover(t, open(), d, "SET SESSION TRANSACTION READ ONLY") })
	t.Run("AutocommitEndsLater", func(t *testing.T) {
		own := open()
		b := sqlstore.New(own, d)
		want(t, "release", b.Release(ctx, acquire(t, b, mutex("later", time.Minute))), nil)
		run(t, own, "SET autocommit = 0")
		acquire(t, b, mutex("later", time.Minute))
		var on bool
		if err := own.QueryRow("SELECT @@autocommit").Scan(&on); err != nil || on {
			t.Errorf("autocommit is %t, %v, want it as the application set it", on, err)
		}
		own.Close()
		want(t, "a second holder", try(t, sqlstore.New(db, d), mutex("later", time.Minute)), driver.ErrHeld)
	})
	t.Run("ASlowReadHasTheTimeOfItsEnd", func(t *testing.T) {
		store, _ := sqlstore.Records(open(), d)
		run(t, db, "LOCK TABLES pawl_lock WRITE")
		var (
			r        record.Record
			unlocked time.Time
		)
		together(t, 2, func(i int) (err error) {
			if i == 0 {
				r, err = store.Load(ctx, "k")
				return err
			}
			time.Sleep(300 * time.Millisecond)
			unlocked = time.Now()
			_, err = db.Exec("UNLOCK TABLES")
			return err
		})
		if r.Now.Before(unlocked) {
			t.Errorf("the time is from %v before the row was read", unlocked.Sub(r.Now))
		}
	})
}
