package database

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"sync"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/sqlcheck"
)

func (e *exam) notCompared(address string, err error) {
	e.Found(sqlRole, doctor.Warn, address, "repair the server, or remove its address from DNS", "an address was not compared with the others, and may lead to a second database: %v", err)
}

// twoMySQLServers reports whether two addresses of the host lead to unrelated servers. Then the exam is over.
//
// It writes no row, because the same row on a primary and on its replica would stop the replication.
func (e *exam) twoMySQLServers(ctx context.Context) bool {
	if e.URL.Get("socket") != "" {
		return false
	}
	addresses := e.Addresses(ctx, e.URL)
	if len(addresses) < 2 {
		return false
	}
	servers := e.reachMySQL(ctx, addresses)
	for _, s := range servers {
		defer s.db.Close()
	}
	for i, b := range servers {
		var err error
		for _, a := range servers[:i] { // the first is enough, unless the comparison fails
			var same bool
			if same, err = sameDatabase(ctx, a, b); same {
				break
			}
			if err == nil {
				e.twoServers("MySQL or MariaDB", a.name+" and "+b.name+" belong to two databases, and each would grant the same lock: list only the servers of one database")
				return true
			}
		}
		if err != nil {
			e.notCompared(b.name, err)
		}
	}
	return false
}

// A mysqlServer is one address at which pawl would grant locks.
type mysqlServer struct {
	name    string
	db      *sql.DB
	cluster string // see clusterOf
}

var errGrantsNothing = errors.New("pawl grants no locks on this server")

// reachMySQL connects to all addresses at once. The caller closes the servers.
func (e *exam) reachMySQL(ctx context.Context, addresses []doctor.Address) (granting []mysqlServer) {
	ctx, cancel := context.WithTimeout(ctx, 10*doctor.Patience)
	defer cancel()
	servers, errs := make([]mysqlServer, len(addresses)), make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			s := &servers[i]
			s.name = address.String()
			if s.db, errs[i] = dialMySQL(address.Pin(e.URL, doctor.Members)); errs[i] != nil {
				return
			}
			if s.cluster, errs[i] = readCluster(ctx, s.db); errs[i] != nil {
				_ = s.db.Close()
			}
		})
	}
	all.Wait()
	for i, err := range errs {
		if err == nil {
			granting = append(granting, servers[i])
		} else if !errors.Is(err, errGrantsNothing) {
			e.notCompared(servers[i].name, err)
		} else {
			e.mysqlReplica = servers[i].name
		}
	}
	return granting
}

// readCluster returns the result of clusterOf for db. On a replica it returns errGrantsNothing.
func readCluster(ctx context.Context, db *sql.DB) (string, error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	var writes bool
	if err := conn.QueryRowContext(ctx, `SELECT `+sqlcheck.MySQLWrites+` LIMIT 1`).Scan(&writes); err != nil {
		return "", err
	}
	flaw, err := sqlcheck.MySQLReplica(ctx, conn)
	if err != nil {
		return "", err
	}
	if !writes || flaw != nil {
		return "", errGrantsNothing
	}
	values := make(map[string]string)
	for _, query := range []string{
		`SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_ready', 'wsrep_cluster_size', 'wsrep_cluster_state_uuid')`,
		`SHOW GLOBAL VARIABLES WHERE Variable_name IN ('wsrep_on', 'group_replication_group_name', 'group_replication_single_primary_mode')`,
	} {
		if err := readValues(ctx, conn, query, values); err != nil {
			return "", err
		}
	}
	return clusterOf(values)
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
		return "", errGrantsNothing
	case size != "" && size != "0" && size != "1":
		return values["wsrep_cluster_state_uuid"], nil
	case values["group_replication_single_primary_mode"] == "OFF":
		return values["group_replication_group_name"], nil
	}
	return "", nil
}

var errUnsure = errors.New("the server lost the named lock (GET_LOCK) that the comparison uses")

// sameDatabase reports whether a and b are nodes of one cluster, or one server. The IDs of servers don't
// tell, because each server_id is 1 by default. So a takes a named lock, which needs no right, and b
// tries to take it too.
func sameDatabase(ctx context.Context, a, b mysqlServer) (bool, error) {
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
