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
	cluster string // the ID of its Galera cluster or replication group, if it has one
}

var errReplica = errors.New("the server is a replica, on which pawl grants nothing")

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
		return server{}, errReplica
	}
	s := server{db: db}
	for _, query := range []string{
		`SHOW GLOBAL STATUS WHERE Variable_name = 'wsrep_cluster_state_uuid' AND Value <> ''`,
		`SHOW GLOBAL VARIABLES WHERE Variable_name = 'group_replication_group_name' AND Value <> ''`,
	} {
		if err := conn.QueryRowContext(ctx, query).Scan(new(string), &s.cluster); !errors.Is(err, sql.ErrNoRows) {
			return s, err
		}
	}
	return s, nil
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
