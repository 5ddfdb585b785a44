package sqlstore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
)

func TestALaggingStandbyDecidesNothing(t *testing.T) {
	t.Parallel()
	d := ownPostgres(t)
	standby := testserver.StartStandby(t, d.server)
	gone := acquire(t, d.backend(d.open()), mutex("free", time.Hour))
	admin := d.connect(standby.Addr)
	eventually(t, admin, "SELECT count(*) = 1 FROM pawl_lock")
	run(t, admin, "SELECT pg_wal_replay_pause()")
	eventually(t, admin, "SELECT pg_get_wal_replay_pause_state() = 'paused'")
	decidesNothing(t, d, standby.Addr, gone)
}

func TestALaggingReplicaDecidesNothing(t *testing.T) {
	t.Parallel()
	d, replica, admin := replicatedMariaDB(t)
	for _, readOnly := range []string{"1", "0"} {
		run(t, admin, "STOP SLAVE", "CHANGE MASTER TO master_delay = 0", "START SLAVE", "SET GLOBAL read_only = "+readOnly)
		gone := acquire(t, d.backend(d.open()), mutex("free"+readOnly, time.Hour))
		catchUp(t, d.open(), admin)
		run(t, admin, "STOP SLAVE", "CHANGE MASTER TO master_delay = 3600", "START SLAVE")
		t.Run("read_only="+readOnly, func(t *testing.T) { decidesNothing(t, d.in(t), replica.Addr, gone) })
	}
}

// replicatedMariaDB returns a database, its read-only replica, and a connection to the replica.
func replicatedMariaDB(t *testing.T) (d *database, replica *testserver.Database, admin *sql.DB) {
	d = onMariaDB(t, testserver.StartMariaDB(t, "--log-bin=changes", "--server-id=1"))
	replica = testserver.StartMariaDB(t, "--server-id=2", "--read-only")
	host, port, _ := net.SplitHostPort(d.addr())
	admin = openMySQL(t, replica, "test", "")
	run(t, admin, "CHANGE MASTER TO master_host='"+host+"', master_port="+port+", master_user='root', master_use_gtid=slave_pos", "START SLAVE")
	return d, replica, admin
}

func catchUp(t *testing.T, primary, replica *sql.DB) {
	var end string
	want(t, "the end of the log", primary.QueryRow("SELECT @@gtid_binlog_pos").Scan(&end), nil)
	eventually(t, replica, "SELECT @@gtid_slave_pos = ?", end)
}

// decidesNothing checks that requests that reach a lagging replica are rejected, and never decided
// from its stale data. Only Inspect may read it. The replica must still show the claim gone as a
// holder, and must receive no later change.
func decidesNothing(t *testing.T, d *database, replica string, gone driver.Claim) {
	ctx, endpoint := t.Context(), testserver.StartProxy(t, d.addr())
	db := d.connect(endpoint.Addr)
	b := d.backend(db)
	held := acquire(t, b, mutex("held beside "+gone.Key, time.Hour))
	want(t, "a second holder", try(t, b, mutex(gone.Key, time.Hour)), driver.ErrHeld) // b now caches the row that the replica has
	want(t, "release", d.backend(d.open()).Release(ctx, gone), nil)

	endpoint.Retarget(replica)
	db.SetMaxIdleConns(0)
	for _, b := range []driver.Backend{b, d.backend(db)} {
		for _, c := range []struct {
			what string
			send func() error
		}{
			{"a renewal of an ended claim", func() error { _, err := b.Renew(ctx, gone); return err }},
			{"a free key", func() error { return try(t, b, mutex(gone.Key, time.Hour)) }},
			{"a held key", func() error { return try(t, b, mutex(held.Key, time.Hour)) }},
			{"a renewal", func() error { _, err := b.Renew(ctx, held); return err }},
			{"a release", func() error { return b.Release(ctx, held) }},
			{"a withdrawal", func() error { return b.Release(ctx, driver.Claim{Key: held.Key, ID: held.ID}) }},
			{"a forced release", func() error { return b.Revoke(ctx, held.Key, held.ID, driver.Notice{Force: true}) }},
		} {
			if err := c.send(); !errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrLost) {
				t.Errorf("%s: got %v, want ErrRefused", c.what, err)
			}
		}
		if s, err := b.Inspect(ctx, gone.Key, driver.Query{Limit: 1, AllowStale: true}); err != nil || len(s.Holders) != 1 {
			t.Errorf("inspect: got %s, want the holder that the replica has", fmt.Sprint(s, err))
		}
	}

	// The pool's next connection goes to the replica, and the one after it to the primary.
	db.SetMaxIdleConns(4)
	for what, send := range map[string]func() error{
		"a free key": func() error { return try(t, b, mutex(gone.Key, time.Hour)) },
		"a renewal":  func() error { _, err := b.Renew(ctx, held); return err },
	} {
		var conns []*sql.Conn
		for _, addr := range []string{d.addr(), replica} {
			endpoint.Retarget(addr)
			conn, err := db.Conn(ctx)
			want(t, "connect", err, nil)
			conns = append(conns, conn)
		}
		endpoint.Retarget(d.addr())
		want(t, "return", errors.Join(conns[0].Close(), conns[1].Close()), nil)
		want(t, what+" in a mixed pool", send(), nil)
	}
	want(t, "the primary has the grant", try(t, d.backend(d.open()), mutex(gone.Key, time.Hour)), driver.ErrHeld)
}

// This simulates an Aurora reader, which has read_only=0, and runs no replication that a client could
// see.
func TestAServerWithInnoDBReadOnlyDecidesNothing(t *testing.T) {
	t.Parallel()
	ctx, d := t.Context(), onMariaDB(t, testserver.StartMariaDB(t))
	admin := d.open()
	held := acquire(t, d.backend(admin), mutex("k", time.Hour))
	var data, pid string
	want(t, "paths", admin.QueryRow("SELECT @@datadir, @@pid_file").Scan(&data, &pid), nil)
	run(t, admin, "SHUTDOWN")
	polltest.Until(t, "the server has ended", func() bool { _, err := os.Stat(pid); return err != nil })

	db := d.connect(testserver.StartMariaDB(t, "--datadir="+data, "--innodb-read-only").Addr)
	b, later := d.backend(db), mutex("later", time.Hour)
	later.Grant = held.Grant
	store, _ := sqlstore.Records(db, d.dialect)
	_, renewed := b.Renew(ctx, later)
	_, _, swapped := store.Swap(ctx, held.Key, "1", record.Write{State: []byte("{}")})
	for what, err := range map[string]error{
		"a key that it has as held": try(t, b, mutex(held.Key, time.Hour)),
		"a claim that it lacks":     renewed,
		"a write":                   swapped,
	} {
		if !errors.Is(err, driver.ErrRefused) {
			t.Errorf("%s: got %v, want ErrRefused", what, err)
		}
	}
	if s, err := b.Inspect(ctx, held.Key, driver.Query{Limit: 1, AllowStale: true}); err != nil || len(s.Holders) != 1 {
		t.Errorf("inspect: got %s, want the holder", fmt.Sprint(s, err))
	}
}
