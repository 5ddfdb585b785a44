// Package mysqlhosts refuses a DNS name with the addresses of two unrelated servers of MySQL or
// MariaDB. Each of those would grant the same lock.
//
// The comparison writes no row. The same row on a primary and on its replica would stop the replication.
package mysqlhosts

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/onestore"
	"github.com/pawlock/pawl/internal/sqlcheck"
)

// New returns the check that the addresses of name lead to one store. dial returns the database at one address.
func New(name string, lookup onestore.Lookup, dial func(address string) (*sql.DB, error)) *onestore.Check {
	return onestore.New(onestore.Hosts[server]{
		Names: []string{name}, Lookup: lookup, Kind: "database", Same: same,
		Reach: func(ctx context.Context, h onestore.Host) (server, error) {
			db, err := dial(h.Target())
			if err != nil {
				return server{}, err
			}
			context.AfterFunc(ctx, func() { db.Close() })
			return reach(ctx, db)
		},
	})
}

// Checked returns b, which grants nothing once hosts has found two stores. A holder can still renew
// and release. Its Close also closes hosts.
func Checked(b driver.Backend, hosts *onestore.Check) driver.Backend {
	if hosts == nil {
		return b
	}
	return &checked{Backend: b, hosts: hosts}
}

type checked struct {
	driver.Backend
	hosts   *onestore.Check
	reached atomic.Bool // the store has answered once
}

// Acquire implements driver.Backend.
func (b *checked) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if c.Downgrade {
		return b.Backend.Acquire(ctx, c)
	}
	// Without a network the comparison would find nothing, and the network may be back for the claim.
	if !b.reached.Load() && b.hosts.Needed(ctx) {
		if _, err := b.Inspect(ctx, c.Key, 1); err != nil {
			return driver.Grant{}, err
		}
		b.reached.Store(true)
	}
	if err := b.hosts.Pass(ctx); err != nil {
		return driver.Grant{}, err
	}
	return b.Backend.Acquire(ctx, c)
}

// Close implements driver.Backend.
func (b *checked) Close() error {
	b.hosts.Close()
	return b.Backend.Close()
}

// A server is one address at which pawl would grant locks.
type server struct {
	db      *sql.DB
	cluster string // see clusterOf
}

func reach(ctx context.Context, db *sql.DB) (server, error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return server{}, err
	}
	defer conn.Close()
	var writes bool
	if err := conn.QueryRowContext(ctx, `SELECT `+sqlcheck.MySQLWrites+` LIMIT 1`).Scan(&writes); err != nil {
		return server{}, err
	}
	flaw, err := sqlcheck.MySQLReplica(ctx, conn)
	if err != nil {
		return server{}, err
	}
	if !writes || flaw != nil {
		return server{}, onestore.ErrGrantsNothing
	}
	values := make(map[string]string)
	for _, query := range []string{
		`SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_ready', 'wsrep_cluster_size', 'wsrep_cluster_state_uuid')`,
		`SHOW GLOBAL VARIABLES WHERE Variable_name IN ('wsrep_on', 'group_replication_group_name', 'group_replication_single_primary_mode')`,
	} {
		if err := readValues(ctx, conn, query, values); err != nil {
			return server{}, err
		}
	}
	cluster, err := clusterOf(values)
	return server{db, cluster}, err
}

// readValues adds the rows of a SHOW statement to values.
func readValues(ctx context.Context, conn *sql.Conn, query string, values map[string]string) error {
	rows, err := conn.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		var value sql.NullString
		if err := rows.Scan(&name, &value); err != nil {
			return err
		}
		values[name] = value.String
	}
	return rows.Err()
}

// clusterOf returns the ID of the cluster in which other servers may write too, or "". A server keeps
// that ID when it runs alone, so the ID counts only where several writers are to be expected.
func clusterOf(values map[string]string) (string, error) {
	switch size := values["wsrep_cluster_size"]; {
	case values["wsrep_on"] == "ON" && values["wsrep_ready"] == "OFF":
		return "", onestore.ErrGrantsNothing
	case size != "" && size != "0" && size != "1":
		return values["wsrep_cluster_state_uuid"], nil
	case values["group_replication_single_primary_mode"] == "OFF":
		return values["group_replication_group_name"], nil
	}
	return "", nil
}

var errUnsure = errors.New("the server has not kept the named lock")

// same reports whether a and b are nodes of one cluster, or one server. The IDs of servers don't
// tell, because each server_id is 1 by default. So a takes a named lock, which needs no right, and b
// tries to take it too.
func same(ctx context.Context, a, b server) (bool, error) {
	if a.cluster != "" || b.cluster != "" { // a named lock holds on one node only
		return a.cluster == b.cluster, nil
	}
	const take, release = `SELECT GET_LOCK(?, 0) LIMIT 1`, `SELECT RELEASE_LOCK(?) LIMIT 1`
	conn, err := a.db.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	name := "pawl-probe-" + rand.Text()
	var first, second, kept bool
	if err := conn.QueryRowContext(ctx, take, name).Scan(&first); err != nil {
		return false, err
	}
	if err := b.db.QueryRowContext(ctx, take, name).Scan(&second); err != nil {
		return false, err
	}
	// If the session of a has ended meanwhile, the lock was free on one server too.
	if err := conn.QueryRowContext(ctx, release, name).Scan(&kept); err != nil || !first || !kept {
		return false, errors.Join(errUnsure, err)
	}
	return !second, nil
}
