package sqlstore

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/pawlock/pawl/driver"
)

const (
	mysqlBegin = `CAST(@@timestamp * 1000000 AS SIGNED)`

	// read_only does not stop an administrator, who would go on writing to a former primary.
	mysqlWrites = `CAST(@@read_only AS BINARY) IN ('0', 'OFF')`
)

var errManual = errors.New("the connection has autocommit=0")

// mysqlSession returns the server's time, and errManual or errReadOnly if writes on conn do
// nothing.
func mysqlSession(ctx context.Context, conn *sql.Conn) (now int64, err error) {
	var commits, writes bool
	err = conn.QueryRowContext(ctx, `SELECT `+mysqlBegin+`, @@autocommit, `+mysqlWrites).Scan(&now, &commits, &writes)
	switch {
	case err != nil:
		return 0, err
	case !commits:
		return now, errManual
	case !writes:
		return now, errReadOnly
	}
	return now, nil
}

// withAutocommit calls request with autocommit on, and leaves the setting as it was: the
// application shares the connection. A COMMIT of our own would keep the row locked if the
// client vanished before it.
func withAutocommit(ctx context.Context, conn *sql.Conn, request func(*sql.Conn) error) error {
	var on bool
	if err := conn.QueryRowContext(ctx, `SELECT @@autocommit`).Scan(&on); err != nil {
		return err
	}
	if on {
		return request(conn)
	}
	defer func() {
		if _, err := conn.ExecContext(ctx, `SET autocommit = 0`); err != nil {
			discard(conn)
		}
	}()
	if _, err := conn.ExecContext(ctx, `SET autocommit = 1`); err != nil {
		return err
	}
	return request(conn)
}

// writeMySQL is write for the two tables of MySQL.
func (s *store) writeMySQL(ctx context.Context, conn *sql.Conn, c change) (done bool, err error) {
	if c.grants {
		if err := s.checkEngine(ctx, conn); err != nil {
			return false, err
		}
	}
	if c.creates {
		c.old = rand.Int64()
		if done, err := s.createMySQL(ctx, conn, c); err != nil || !done {
			return false, err
		}
	}
	// Held reads pawl_turn, so a forced release goes there too, unless the row is locked.
	// In a JSON string the quotes would be escaped.
	if c.grants || strings.Contains(c.state, `"force":true`) {
		done, err = execMySQL(ctx, conn, s.sql.grant, c.name, c.version, c.day, c.state, c.state, c.old, c.before)
		if err == nil || !locked(err) {
			return done, err
		}
	}
	if c.grants {
		// Wait for another client's commit, which must not be taken for a call of Held.
		var n int
		return false, conn.QueryRowContext(ctx, `SELECT count(*) FROM pawl_lock WHERE name = ? LOCK IN SHARE MODE`, c.name).Scan(&n)
	}
	return execMySQL(ctx, conn, s.sql.swap, c.version, c.day, c.state, c.name, c.old, c.before)
}

// createMySQL inserts the rows of a key that nobody holds, with the version c.old. It needs no
// transaction: if the client vanishes after either statement, the key is free.
func (s *store) createMySQL(ctx context.Context, conn *sql.Conn, c change) (bool, error) {
	if _, err := mysqlSession(ctx, conn); err != nil {
		return false, err
	}
	s.sweep(ctx, conn)
	free, err := json.Marshal(map[string]any{"key": c.key, "last": 0, "clock": 0})
	if err != nil {
		return false, err
	}
	if _, err := conn.ExecContext(ctx, `INSERT IGNORE INTO pawl_turn (name, state) VALUES (?, ?)`, c.name, string(free)); err != nil {
		return false, err
	}
	return exec(ctx, conn, s.sql.create, c.old, c.day, string(free), c.name, c.before)
}

// execMySQL is exec, with an error if a setting kept the statement from writing.
func execMySQL(ctx context.Context, conn *sql.Conn, query string, args ...any) (bool, error) {
	done, err := exec(ctx, conn, query, args...)
	if err == nil && !done {
		_, err = mysqlSession(ctx, conn)
	}
	return done, err
}

// checkEngine refuses tables without transactions and row locks. A server may put another
// engine in the place of the one that CREATE TABLE names.
func (s *store) checkEngine(ctx context.Context, conn *sql.Conn) error {
	if s.innoDB.Load() {
		return nil
	}
	var table, engine string
	err := conn.QueryRowContext(ctx, `SELECT table_name, engine FROM information_schema.tables
WHERE table_schema = DATABASE() AND table_name IN ('pawl_lock', 'pawl_turn') AND engine <> 'InnoDB'`).Scan(&table, &engine)
	if errors.Is(err, sql.ErrNoRows) {
		s.innoDB.Store(true)
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: %s has ENGINE=%s: run ALTER TABLE %[2]s ENGINE=InnoDB", driver.ErrUnsupported, table, engine)
}

// checkOneWriter refuses a cluster in which a row lock holds on one node only.
func checkOneWriter(ctx context.Context, tx *sql.Tx) error {
	var name, value string
	err := tx.QueryRowContext(ctx, `SHOW VARIABLES WHERE (Variable_name = 'wsrep_on' AND Value = 'ON')
OR (Variable_name = 'group_replication_single_primary_mode' AND Value = 'OFF')`).Scan(&name, &value)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: with %s=%s another node could grant the lock during the transaction: guard the write with package fencesql", driver.ErrUnsupported, name, value)
}
