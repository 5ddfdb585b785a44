package sqlstore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
)

func newPostgresDatabase(t *testing.T, server *testserver.Database, name, options string) *sql.DB {
	run(t, openPostgres(t, server, "postgres", ""), "CREATE DATABASE "+name+" TEMPLATE template0 "+options)
	db := openPostgres(t, server, name, "")
	want(t, "migrate", sqlstore.Migrate(t.Context(), db, sqlstore.PostgreSQL), nil)
	return db
}

func encodingsShareARow(t *testing.T, server *testserver.Database) {
	newPostgresDatabase(t, server, "latin", "ENCODING LATIN1")
	as := func(encoding string) driver.Backend {
		return sqlstore.New(openPostgres(t, server, "latin", "client_encoding="+encoding), sqlstore.PostgreSQL)
	}
	acquire(t, as("UTF8"), mutex("büro", time.Minute))
	want(t, "another encoding", try(t, as("LATIN1"), mutex("büro", time.Minute)), driver.ErrHeld)
	besideReleased(t, as("UTF8"), "postgres://postgres@"+server.Addr+"/latin")
}

// besideReleased lets b and the released program take turns.
func besideReleased(t *testing.T, b driver.Backend, url string) {
	t.Run("Released", func(t *testing.T) {
		const key = "tür"
		program := testserver.Released(t, "7d17174")
		old := func(code int) {
			cmd := exec.Command(program, "acquire", "--url", url, "-n", key)
			if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code {
				t.Fatalf("got %v, %s, want exit code %d", err, out, code)
			}
		}
		held := acquire(t, b, mutex(key, time.Minute))
		old(75)
		want(t, "release", b.Release(t.Context(), held), nil)
		old(0)
		var busy *driver.HeldError
		if err := try(t, b, mutex(key, time.Minute)); !errors.As(err, &busy) || busy.Last <= held.Grant.Token {
			t.Errorf("got %v, want a holder with a token above %d", err, held.Grant.Token)
		}
	})
}

func aSlowCommitIsNoHolder(t *testing.T, server *testserver.Database) {
	db := newPostgresDatabase(t, server, "slow", "")
	run(t, db, `CREATE FUNCTION nap() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.02); RETURN NULL; END'`,
		`CREATE CONSTRAINT TRIGGER nap AFTER UPDATE ON pawl_lock INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nap()`)
	together(t, 3, func(int) error { return cycles(t, sqlstore.New(db, sqlstore.PostgreSQL), "k") })
}

func operationsOfPostgreSQL(t *testing.T, server *testserver.Database) {
	const d = sqlstore.PostgreSQL
	ctx, db := t.Context(), newPostgresDatabase(t, server, "daily", "")
	besideReleased(t, sqlstore.New(db, d), "postgres://postgres@"+server.Addr+"/daily")
	want(t, "no database", try(t, sqlstore.New(openPostgres(t, server, "missing", ""), d), mutex("k", time.Minute)), driver.ErrUnsupported)
	t.Run("NoOwner", func(t *testing.T) {
		run(t, db, "CREATE ROLE guest LOGIN")
		guest := openPostgres(t, server, "daily", "user=guest")
		want(t, "migrate", sqlstore.Migrate(ctx, guest, d), nil)
		want(t, "acquire", try(t, sqlstore.New(guest, d), mutex("k", time.Minute)), fs.ErrPermission)
	})
	t.Run("Switchover", func(t *testing.T) {
		switchover(t, openPostgres(t, server, "daily", ""), d, "SET default_transaction_read_only = on")
	})
	t.Run("MoreReleasesThanConnections", func(t *testing.T) {
		unlimited := openPostgres(t, server, "daily", "")
		unlimited.SetMaxOpenConns(0)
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
		pool, err := pgxpool.New(ctx, "postgres://postgres@"+server.Addr+"/daily?pool_max_conns=1")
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

// switchover makes the open connection one that only reads. A new one writes.
func switchover(t *testing.T, db *sql.DB, d sqlstore.Dialect, demote string) {
	db.SetMaxOpenConns(1)
	b := sqlstore.New(db, d)
	held := acquire(t, b, mutex("switchover", time.Minute))
	run(t, db, demote)
	_, err := b.Renew(t.Context(), held)
	want(t, "renew", err, nil)
}

func operationsOfMySQL(t *testing.T, server *testserver.Database) {
	const d = sqlstore.MySQL
	open := func() *sql.DB {
		db := openMySQL(t, server, "test", "interpolateParams=true")
		db.SetMaxOpenConns(1)
		return db
	}
	ctx, db := t.Context(), open()
	want(t, "migrate", sqlstore.Migrate(ctx, db, d), nil)
	besideReleased(t, sqlstore.New(db, d), "mysql://root@"+server.Addr+"/test")
	want(t, "no database", try(t, sqlstore.New(openMySQL(t, server, "missing", ""), d), mutex("k", time.Minute)), driver.ErrUnsupported)
	t.Run("Switchover", func(t *testing.T) { switchover(t, open(), d, "SET SESSION TRANSACTION READ ONLY") })
	t.Run("AnAdministratorOnAReplica", func(t *testing.T) {
		run(t, db, "SET GLOBAL read_only = 1")
		defer run(t, db, "SET GLOBAL read_only = 0")
		want(t, "acquire", try(t, sqlstore.New(open(), d), mutex("k", time.Minute)), driver.ErrRefused)
	})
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
	t.Run("ATransactionEndsEarly", func(t *testing.T) {
		held := acquire(t, sqlstore.New(db, d), mutex("early", time.Minute))
		err := sqlstore.Transact(ctx, db, d, unaware{held}, nil, func(tx *sql.Tx) error {
			_, err := tx.Exec("CREATE TABLE early (n int)")
			want(t, "create", err, nil)
			return nil
		})
		if err == nil {
			t.Error("got no error")
		}
	})
	run(t, db, "ALTER TABLE pawl_turn ENGINE=MyISAM")
	want(t, "MyISAM", try(t, sqlstore.New(db, d), mutex("k", time.Minute)), driver.ErrUnsupported)
}

func TestGaleraLocksAndRefusesHeld(t *testing.T) {
	t.Parallel()
	d := onMariaDB(t, testserver.StartGalera(t))
	together(t, 3, func(int) error { return cycles(t, d.backend(d.open()), "shared") })
	held := acquire(t, d.backend(d.open()), mutex("k", time.Minute))
	want(t, "Held", sqlstore.Held(t.Context(), begin(t, d.open(), sql.LevelDefault), d.dialect, unaware{held}), driver.ErrUnsupported)
}
