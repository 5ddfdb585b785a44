package clients

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// After this, a write to counter hangs until PostgreSQL ends its session. It ignores cancel requests.
//
// If a cancel request and the timeout arrive together, PostgreSQL raises the cancellation, and leaves
// the timeout pending until the next interrupt. pg_log_backend_memory_contexts is a harmless one.
const hangingWrites = `
CREATE SEQUENCE hung;
CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	PERFORM pg_advisory_xact_lock(1), nextval('hung');
	LOOP BEGIN
		PERFORM pg_log_backend_memory_contexts(pg_backend_pid());
		PERFORM pg_sleep(3600);
	EXCEPTION WHEN query_canceled THEN END; END LOOP;
END $$;
CREATE TRIGGER hang AFTER INSERT OR UPDATE ON counter FOR EACH ROW EXECUTE FUNCTION hang()`

const hangingPythonWriter = `import sys, pawlock, psycopg_pool
with psycopg_pool.ConnectionPool(sys.argv[1], min_size=1) as pool:
    with pawlock.MemoryClient().mutex("k", max_hold=%g).transaction(pool) as db:
        db.execute("INSERT INTO counter VALUES (1)")`

// transaction_timeout is new in PostgreSQL 17. Its timer starts with the transaction, before pawl's statement.
func TestAHungTransactionEndsDespiteTheRolesLongerTimeout(t *testing.T) {
	testserver.SkipInGate(t)
	server := "postgres://postgres@" + startNewestPostgres(t).Addr + "/"
	open := func(t *testing.T, name string) *sql.DB {
		db, err := sql.Open("pgx", server+name)
		must(t, err)
		t.Cleanup(func() { db.Close() })
		return db
	}
	execute := func(t *testing.T, db *sql.DB, statements string) {
		_, err := db.Exec(statements)
		must(t, err)
	}
	admin := open(t, "postgres")
	execute(t, admin, "ALTER ROLE postgres SET transaction_timeout = '1h'")

	// Each way prepares its database, and returns a function that writes to counter.
	const table = "CREATE TABLE counter (id int);"
	service := func(example func(*testing.T) example) func(*deployment) func() {
		return func(d *deployment) func() {
			d.example, d.redis = example(d.t), testserver.StartRedis(d.t, testserver.RedisOptions{})
			s := d.start(fmt.Sprint("TTL_SECONDS=", faultTTL.Seconds()))
			return func() { <-s.increment(1) }
		}
	}
	for name, prepare := range map[string]func(*deployment) (write func()){
		"the manual's statement": func(d *deployment) func() {
			execute(d.t, d.db, table)
			statements := "BEGIN;" + printedTimeouts(d.t) + ";INSERT INTO counter VALUES (1)"
			return func() { _, _ = d.db.ExecContext(d.t.Context(), statements) } // It can only fail.
		},
		"lock.transaction": func(d *deployment) func() {
			execute(d.t, d.db, table+fencesql.Migration(fencesql.PostgreSQL))
			cmd := python(d.t, "python-transactions", "-c", fmt.Sprintf(hangingPythonWriter, sampleLimit.Seconds()), d.databaseURL)
			return func() {
				run := exec.CommandContext(d.t.Context(), cmd.Path, cmd.Args[1:]...)
				run.Env = cmd.Env
				_ = run.Run() // It can only fail.
			}
		},
		"Go":      service(goExample),
		"FastAPI": service(fastAPIExample),
		"NestJS":  service(nestJSExample),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			database := testserver.Unique()
			execute(t, admin, "CREATE DATABASE "+database)
			d := &deployment{t: t, db: open(t, database), databaseURL: server + database}
			write := prepare(d)
			execute(t, d.db, hangingWrites)
			startHungWrite(d, write)
			polltest.Until(t, "PostgreSQL ends the transaction", func() bool { return d.number("SELECT pg_try_advisory_xact_lock(1)::int") == 1 })
		})
	}
}

// startHungWrite returns when a write has reached the trigger. In a freeze, a write can time out before that.
func startHungWrite(d *deployment, write func()) {
	var writing atomic.Bool
	polltest.Until(d.t, "a write hangs", func() bool {
		idle := !writing.Load()
		if d.number("SELECT is_called::int FROM hung") == 1 {
			return true
		}
		if idle {
			writing.Store(true)
			go func() {
				defer writing.Store(false)
				write()
			}()
		}
		return false
	})
}

// startNewestPostgres starts the PostgreSQL of .ci/conda. It changes PATH, so t can't be parallel.
func startNewestPostgres(t *testing.T) *testserver.Database {
	program, err := filepath.EvalSymlinks(testserver.Conda(t, "postgres-newest", "postgres")) // its user may have no access to the clone
	must(t, err)
	path := os.Getenv("PATH")
	t.Setenv("PATH", filepath.Dir(program)+string(os.PathListSeparator)+path)
	defer t.Setenv("PATH", path)
	return testserver.StartPostgres(t)
}
