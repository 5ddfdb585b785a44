package sqlstore_test

import (
	"database/sql"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// keepLocks takes a lock through each of dbs. Their connections stay open while the primary
// changes, and the locks must go on at the successor.
func keepLocks(t *testing.T, d *database, successor *sql.DB, dbs map[string]*sql.DB, change func()) {
	leases := make(map[string]*pawl.Lease)
	for key, db := range dbs {
		client, err := pawl.New(d.backend(db), &pawl.Options{TTL: 10 * time.Minute})
		want(t, "client", err, nil)
		defer client.Close()
		together(t, 4, func(i int) error { return cycles(t, d.backend(db), fmt.Sprint("fills the pool", i)) })
		leases[key], err = client.Mutex(key).Acquire(t.Context())
		want(t, key, err, nil)
	}
	change()
	other := d.backend(successor)
	for key, lease := range leases {
		want(t, key+": renew", lease.Renew(t.Context()), nil)
		want(t, key+": a second holder", try(t, other, mutex(key, time.Minute)), driver.ErrHeld)
		want(t, key+": release", lease.Release(t.Context()), nil)
		if next := acquire(t, other, mutex(key, time.Minute)); next.Grant.Token <= lease.Token().Number {
			t.Errorf("%s: token %d follows %d", key, next.Grant.Token, lease.Token().Number)
		}
	}
}

func TestASwitchoverOfPostgreSQLKeepsLocks(t *testing.T) {
	t.Parallel()
	d := ownPostgres(t)
	standby, endpoint := testserver.StartStandby(t, d.server), testserver.StartProxy(t, d.addr())
	pool, err := pgxpool.New(t.Context(), d.source(endpoint.Addr))
	want(t, "pool", err, nil)
	defer pool.Close()
	former, successor := d.open(), d.connect(standby.Addr)
	keepLocks(t, d, successor, map[string]*sql.DB{
		"an endpoint": d.connect(endpoint.Addr),
		"a pgxpool":   stdlib.OpenDBFromPool(pool),
		"two hosts":   connect(t, "pgx", d.source(d.addr()+","+standby.Addr)+"&target_session_attrs=read-write"),
	}, func() {
		run(t, former, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
		eventually(t, former, "SELECT current_setting('transaction_read_only')::boolean")
		eventually(t, former, "SELECT replay_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication")
		run(t, successor, "SELECT pg_promote()")
		endpoint.Retarget(standby.Addr)
	})
}

func TestASwitchoverOfMariaDBKeepsLocks(t *testing.T) {
	t.Parallel()
	d := onMariaDB(t, testserver.StartMariaDB(t, "--log-bin=changes", "--server-id=1"))
	replica, endpoint := testserver.StartMariaDB(t, "--server-id=2", "--read-only"), testserver.StartProxy(t, d.addr())
	host, port, _ := net.SplitHostPort(d.addr())
	former, admin := d.open(), openMySQL(t, replica, "test", "")
	run(t, admin, "CHANGE MASTER TO master_host='"+host+"', master_port="+port+", master_user='root', master_use_gtid=slave_pos", "START SLAVE")
	keepLocks(t, d, d.connect(replica.Addr), map[string]*sql.DB{"an endpoint": d.connect(endpoint.Addr)}, func() {
		run(t, former, "SET GLOBAL read_only = 1")
		var end string
		want(t, "the end of the log", former.QueryRow("SELECT @@gtid_binlog_pos").Scan(&end), nil)
		eventually(t, admin, "SELECT @@gtid_slave_pos = ?", end)
		run(t, admin, "STOP SLAVE", "SET GLOBAL read_only = 0")
		endpoint.Retarget(replica.Addr)
	})
}

// Only the thread that applies changes runs, so nothing connects to the primary.
func TestAReplicaThatTakesWritesIsRefused(t *testing.T) {
	t.Parallel()
	on(t, "MariaDB", ownMariaDB, func(t *testing.T, d *database) {
		run(t, d.open(), "SET GLOBAL server_id = 2", "CHANGE MASTER TO master_host='127.0.0.1', master_port=1", "START SLAVE SQL_THREAD")
		accepts(t, d, "read_only=0")
	})
	on(t, "MySQL", func(t *testing.T) *database {
		return onMariaDB(t, testserver.StartMySQL(t, "--performance-schema=ON", "--server-id=2"))
	}, func(t *testing.T, d *database) {
		run(t, d.open(), "CHANGE REPLICATION SOURCE TO source_host='127.0.0.1', source_port=1", "START REPLICA SQL_THREAD")
		accepts(t, d, "read_only=0")
	})
}

func TestGaleraHasOneHolderAndRefusesHeld(t *testing.T) {
	t.Parallel()
	nodes := testserver.StartGalera(t)
	eventually(t, openMySQL(t, nodes[1], "test", ""), "SELECT variable_value = 'Synced' FROM information_schema.global_status WHERE variable_name = 'wsrep_local_state_comment'")
	d := onMariaDB(t, nodes[0])
	dbs := []*sql.DB{d.open(), d.connect(nodes[1].Addr)}
	eventually(t, dbs[1], "SELECT count(*) = 0 FROM entry")
	opened := 0
	storetest.Run(t, func() driver.Backend { opened++; return d.backend(d.connect(nodes[opened%2].Addr)) })
	together(t, 4, func(i int) error { return cycles(t, d.backend(dbs[i%2]), "shared") })
	for n := range 40 { // on new keys, and on keys that both nodes know
		var errs [2]error
		claims := []driver.Claim{mutex(fmt.Sprint(n/2), time.Minute), mutex(fmt.Sprint(n/2), time.Minute)}
		together(t, 2, func(i int) error { errs[i] = try(t, d.backend(dbs[i]), claims[i]); return nil })
		winner := 0
		if errs[0] != nil {
			winner = 1
		}
		want(t, "one node", errs[winner], nil)
		want(t, "the other node", errs[1-winner], driver.ErrHeld)
		for _, db := range dbs {
			want(t, "Transact", sqlstore.Transact(t.Context(), db, d.dialect, unaware{claims[winner]}, nil, nil), driver.ErrUnsupported)
		}
		want(t, "release", d.backend(dbs[winner]).Release(t.Context(), claims[winner]), nil)
	}
}
