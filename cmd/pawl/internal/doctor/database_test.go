package doctor_test

import (
	"context"
	"database/sql"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// An operator applies the doctor's advice to a database.
type operator struct {
	t  *testing.T
	db *sql.DB
}

func operate(t *testing.T, driver, source string) operator {
	t.Helper()
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return operator{t, db}
}

// run executes SQL statements that are separated by ", then ", as in the doctor's advice.
func (o operator) run(do string) {
	o.t.Helper()
	for statement := range strings.SplitSeq(do, ", then ") {
		if _, err := o.db.ExecContext(o.t.Context(), statement); err != nil {
			o.t.Fatalf("%s: %v", statement, err)
		}
	}
}

// await waits until an SQL condition is true.
func (o operator) await(condition string) {
	o.t.Helper()
	polltest.Until(o.t, condition, func() (ok bool) {
		if err := o.db.QueryRowContext(o.t.Context(), "SELECT "+condition).Scan(&ok); err != nil {
			o.t.Fatalf("%s: %v", condition, err)
		}
		return ok
	})
}

func (o operator) createTables(d sqlstore.Dialect) {
	o.t.Helper()
	if err := sqlstore.Migrate(o.t.Context(), o.db, d); err != nil {
		o.t.Fatal(err)
	}
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	addr := testserver.StartPostgres(t).Addr // test servers have fsync=off
	url := "postgres://postgres@" + addr + "/postgres"
	o := operate(t, "pgx", url+"?sslmode=disable")
	if do := expect(t, examine(t, url), "SQL-TABLES", doctor.Fail); !strings.Contains(do, "pawl sql --dialect postgres | ") {
		t.Errorf("no tables: got %q to be done", do)
	}
	o.createTables(sqlstore.PostgreSQL)
	r := examine(t, url, probing)
	for _, id := range []string{"SQL-TABLES", "SQL-ROLE", "SQL-REPLICAS", "SQL-CONNECTIONS", "SQL-CLOCK", "PROBE"} {
		expect(t, r, id, doctor.Pass)
	}
	if !strings.HasPrefix(r.Kind, "PostgreSQL 1") {
		t.Errorf("got a store of the kind %q, want PostgreSQL and its version", r.Kind)
	}

	do := expect(t, r, "SQL-FLUSH", doctor.Warn)
	if r.Promises.Durable.Answer != doctor.No || exclusion(r, doctor.Restart) != doctor.No {
		t.Errorf("fsync is off: got the promises %+v, want no durable one", r.Promises)
	}
	o.run(do)
	o.run("ALTER SYSTEM SET synchronous_commit = off, then SELECT pg_reload_conf()")
	o.await("current_setting('synchronous_commit') = 'off'")
	if r := soon(t, url, "SQL-FLUSH", doctor.Pass); r.Promises.Durable.Answer != doctor.Yes || r.Promises.Exclusive.Answer != doctor.Yes {
		t.Errorf("fsync is on: got the promises %+v, want a durable and an exclusive one", r.Promises)
	}

	expect(t, r, "SQL-KEYS", doctor.Pass)
	o.run("UPDATE pg_class SET reltuples = 1e6 WHERE relname = 'pawl_lock'")
	expect(t, examine(t, url), "SQL-KEYS", doctor.Warn)

	o.run("ALTER TABLE pawl_lock SET UNLOGGED")
	expect(t, examine(t, url), "SQL-FLUSH", doctor.Fail)
	o.run("COMMENT ON TABLE pawl_lock IS 'pawl: not durable'")
	o.run(expect(t, examine(t, url), "SQL-FLUSH", doctor.Warn))
	expect(t, examine(t, url), "SQL-FLUSH", doctor.Pass)

	if f := of(r, "SQL-TABLES"); strings.Contains(f.What, "lock tables") {
		t.Errorf("one lock table: got %+v, want no note", f)
	}
	o.run("CREATE SCHEMA tenant, then CREATE TABLE tenant.pawl_lock (LIKE pawl_lock)")
	const note = "2 lock tables: this URL uses public.pawl_lock, and does not exclude clients that use another, such as tenant.pawl_lock"
	if f := of(examine(t, url), "SQL-TABLES"); f.Status != doctor.Pass || !strings.Contains(f.What, note) {
		t.Errorf("two lock tables: got %+v, want a pass with %q", f, note)
	}

	o.run("CREATE ROLE locker LOGIN")
	locker := "postgres://locker@" + addr + "/postgres"
	o.run("GRANT SELECT ON pawl_lock TO locker")
	do = expect(t, examine(t, locker), "SQL-TABLES", doctor.Fail)
	o.run(do)
	expect(t, examine(t, locker), "SQL-TABLES", doctor.Pass)
	o.run("ALTER TABLE pawl_lock ENABLE ROW LEVEL SECURITY")
	o.run(expect(t, examine(t, locker), "SQL-TABLES", doctor.Fail))
	expect(t, examine(t, locker), "SQL-TABLES", doctor.Pass)

	leave := followPostgres(t, addr)
	r = soon(t, url, "SQL-REPLICAS", doctor.Warn)
	if exclusion(r, doctor.Failover) != doctor.No {
		t.Errorf("a replica that lags: got %+v, want no exclusion after a failover", r.Guarantees)
	}
	expect(t, examine(t, locker), "SQL-REPLICAS", doctor.Warn)
	o.run(of(r, "SQL-REPLICAS").Do)
	o.await("current_setting('synchronous_standby_names') <> ''")
	if r := soon(t, url, "SQL-REPLICAS", doctor.Pass); exclusion(r, doctor.Failover) != doctor.Yes {
		t.Errorf("a replica that commits wait for: got %+v, want exclusion after a failover", r.Guarantees)
	}
	leave()
	o.await("count(*) = 0 FROM pg_stat_replication")
	soon(t, url, "SQL-REPLICAS", doctor.Fail)
	o.run("ALTER SYSTEM RESET synchronous_standby_names, then SELECT pg_reload_conf()")
	o.await("current_setting('synchronous_standby_names') = ''")
	soon(t, url, "SQL-REPLICAS", doctor.Pass)

	o.run("ALTER SYSTEM SET default_transaction_read_only = on, then SELECT pg_reload_conf()")
	o.await("current_setting('default_transaction_read_only') = 'on'")
	soon(t, url, "SQL-ROLE", doctor.Fail)
}

// followPostgres streams the WAL of the server at addr like a replica, until leave is called.
func followPostgres(t *testing.T, addr string) (leave func()) {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), "postgres://postgres@"+addr+"/postgres?sslmode=disable&replication=true")
	if err != nil {
		t.Fatal(err)
	}
	leave = func() { conn.Close(context.Background()) }
	t.Cleanup(leave)
	system, err := conn.Exec(t.Context(), "IDENTIFY_SYSTEM").ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	conn.Frontend().SendQuery(&pgproto3.Query{String: "START_REPLICATION PHYSICAL " + string(system[0].Rows[0][2])})
	if err := conn.Frontend().Flush(); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := conn.ReceiveMessage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := m.(*pgproto3.CopyBothResponse); ok {
			return leave
		}
	}
}

func TestMariaDB(t *testing.T) {
	t.Parallel()
	addr := testserver.StartMariaDB(t, "--log-bin=changes", "--server-id=1", "--sync-binlog=0").Addr
	url := "mysql://root@" + addr + "/test"
	o := operate(t, "mysql", "root@tcp("+addr+")/test")
	if do := expect(t, examine(t, url), "SQL-TABLES", doctor.Fail); !strings.HasPrefix(do, "pawl sql --dialect mysql | ") {
		t.Errorf("no tables: got %q to be done", do)
	}
	o.createTables(sqlstore.MySQL)
	r := examine(t, url, probing)
	for _, id := range []string{"SQL-TABLES", "SQL-ROLE", "SQL-CONNECTIONS", "SQL-CLOCK", "PROBE"} {
		expect(t, r, id, doctor.Pass)
	}
	o.run(expect(t, r, "SQL-FLUSH", doctor.Warn)) // InnoDB's log
	r = examine(t, url)
	o.run(expect(t, r, "SQL-FLUSH", doctor.Warn)) // the binary log
	if r.Promises.Durable.Answer != doctor.No {
		t.Errorf("sync_binlog is 0: got the promises %+v, want no durable one", r.Promises)
	}
	for _, flaw := range []string{"SET GLOBAL innodb_flush_log_at_trx_commit = 0", "ALTER TABLE pawl_lock ENGINE=MyISAM"} {
		o.run(flaw)
		o.run(expect(t, examine(t, url), "SQL-FLUSH", doctor.Fail))
	}
	r = examine(t, url)
	expect(t, r, "SQL-FLUSH", doctor.Pass)
	if r.Promises.Durable.Answer != doctor.Yes {
		t.Errorf("all is flushed: got the promises %+v, want a durable one", r.Promises)
	}

	o.run("FLUSH PRIVILEGES") // until it loads the grants, the server lists no PROCESS privilege
	verdict(t, url, "SQL-REPLICAS", doctor.Pass, "exclusive", doctor.Yes)
	o.run("SET GLOBAL rpl_semi_sync_master_enabled = ON")
	verdict(t, url, "SQL-REPLICAS", doctor.Unknown, "exclusive", doctor.Unsure)
	o.run("SET GLOBAL rpl_semi_sync_master_enabled = OFF")

	o.run("SET GLOBAL binlog_format = 'STATEMENT', GLOBAL tx_isolation = 'READ-COMMITTED'")
	r = examine(t, url)
	steps := expect(t, r, "SQL-REPLICAS", doctor.Fail)
	if do := expect(t, r, "SQL-TABLES", doctor.Fail); do != steps {
		t.Errorf("writes that can't be logged: got the advice %q, want %q", do, steps)
	}
	_, lastStep, _ := strings.Cut(steps, "to each replica, and only then ")
	o.run(lastStep)
	r = examine(t, url)
	expect(t, r, "SQL-REPLICAS", doctor.Pass)
	expect(t, r, "SQL-TABLES", doctor.Pass)

	host, port, _ := net.SplitHostPort(addr)
	replica := exec.Command("mariadb-binlog", "--no-defaults", "--read-from-remote-server", "--stop-never", "--raw",
		"--result-file="+t.TempDir()+"/", "--user=root", "--host="+host, "--port="+port, "changes.000001")
	if err := replica.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		replica.Process.Kill()
		replica.Wait()
	})
	o.await("count(*) > 0 FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")
	if r := soon(t, url, "SQL-REPLICAS", doctor.Warn); exclusion(r, doctor.Failover) != doctor.No {
		t.Errorf("a replica that lags: got %+v, want no exclusion after a failover", r.Guarantees)
	}

	o.run("SET GLOBAL read_only = ON")
	expect(t, examine(t, url), "SQL-ROLE", doctor.Fail)
	o.run("SET GLOBAL read_only = OFF") // or each exam reconnects in search of a primary

	// The server counts a closed connection until its thread has ended, so leave room for those.
	o.run("SET GLOBAL max_connections = 50")
	for range 38 { // 80 % with the replica and the doctor
		conn, err := o.db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	o.run(expect(t, examine(t, url), "SQL-CONNECTIONS", doctor.Warn))
	expect(t, examine(t, url), "SQL-CONNECTIONS", doctor.Pass)
}

func TestSQLite(t *testing.T) {
	t.Parallel()
	r := examine(t, "sqlite://"+diskDir(t)+"/locks.db", probing)
	expect(t, r, "SQL-TABLES", doctor.Pass)
	expect(t, r, "PROBE", doctor.Pass)
	if r.Promises.Durable.Answer != doctor.Yes || r.Promises.Exclusive.Answer != doctor.Yes {
		t.Errorf("got the promises %+v, want a durable and an exclusive one", r.Promises)
	}
}
