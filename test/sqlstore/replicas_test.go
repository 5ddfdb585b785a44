package sqlstore_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// keepLocks acquires a lock through each of dbs, and calls change to switch the primary while their
// connections stay open. The locks must still be held on the successor.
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
	d, replica, admin := replicatedMariaDB(t)
	former, endpoint := d.open(), testserver.StartProxy(t, d.addr())
	keepLocks(t, d, d.connect(replica.Addr), map[string]*sql.DB{"an endpoint": d.connect(endpoint.Addr)}, func() {
		run(t, former, "SET GLOBAL read_only = 1")
		catchUp(t, former, admin)
		run(t, admin, "STOP SLAVE", "SET GLOBAL read_only = 0")
		endpoint.Retarget(replica.Addr)
	})
}

// awaitSynced waits until a node of Galera has joined its cluster.
func awaitSynced(t *testing.T, node *testserver.Database) {
	eventually(t, openMySQL(t, node, "test", ""), "SELECT variable_value = 'Synced' FROM information_schema.global_status WHERE variable_name = 'wsrep_local_state_comment'")
}

func TestGaleraHasOneHolder(t *testing.T) {
	t.Parallel()
	nodes := testserver.StartGalera(t)
	awaitSynced(t, nodes[1])
	d := onMariaDB(t, nodes[0])
	dbs := []*sql.DB{d.open(), d.connect(nodes[1].Addr)}
	eventually(t, dbs[1], "SELECT count(*) = 0 FROM entry")
	opened := 0
	storetest.Run(t, func() driver.Backend { opened++; return d.backend(d.connect(nodes[opened%2].Addr)) })
	together(t, 4, func(i int) error { return cycles(t, d.backend(dbs[i%2]), "shared") })
	for n := range 40 { // alternate between new keys and keys that both nodes know
		var errs [2]error
		claims := []driver.Claim{mutex(fmt.Sprint(n/2), time.Minute), mutex(fmt.Sprint(n/2), time.Minute)}
		together(t, 2, func(i int) error { errs[i] = try(t, d.backend(dbs[i]), claims[i]); return nil })
		winner := 0
		if errs[0] != nil {
			winner = 1
		}
		want(t, "one node", errs[winner], nil)
		want(t, "the other node", errs[1-winner], driver.ErrHeld)
		want(t, "release", d.backend(dbs[winner]).Release(t.Context(), claims[winner]), nil)
	}

	// While its tables are locked, the second node applies no changes.
	admin, err := dbs[1].Conn(t.Context())
	want(t, "connect", err, nil)
	defer admin.Close()
	_, err = admin.ExecContext(t.Context(), "FLUSH TABLES WITH READ LOCK")
	want(t, "pause", err, nil)
	held, lagging := acquire(t, d.backend(dbs[0]), mutex("lags", time.Hour)), d.backend(dbs[1])
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err = lagging.Renew(ctx, held)
	want(t, "a renewal on a node that lags", err, driver.ErrRefused)
	_, err = admin.ExecContext(t.Context(), "UNLOCK TABLES")
	want(t, "resume", err, nil)
	eventually(t, dbs[1], "SELECT variable_value = 'Synced' FROM information_schema.global_status WHERE variable_name = 'wsrep_local_state_comment'")
	_, err = lagging.Renew(t.Context(), held)
	want(t, "a renewal after that", err, nil)
}
