package pgnotify

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"
)

// A server is a running PostgreSQL that accepts writes. Its address does not identify it, because it
// may have several names, and poolers in front of it.
//
// The system identifier is not enough either, because a primary shares it with its standbys. A server
// is therefore identified by its start time. A server with the same system identifier and a later WAL
// timeline is a successor: a standby that was promoted.
type server struct {
	started  string // the start time, in microseconds, so that it is unique; the address's name if the server does not reveal it
	system   string // the system identifier from initdb, which a standby shares with its primary; empty if the server does not reveal it
	timeline string // the WAL timeline as eight hex digits, which a promotion increases; empty if the server does not reveal it
}

func (s server) is(other server) bool { return s.started == other.started }

// succeeds reports whether s is a successor of other: it has the same system identifier, and a later
// timeline.
func (s server) succeeds(other server) bool {
	return s.system == other.system && other.timeline != "" && s.timeline > other.timeline
}

// unrelated reports whether s and other are known to be different database systems, so that neither
// has ever been a standby of the other.
func (s server) unrelated(other server) bool {
	return s.system != "" && other.system != "" && s.system != other.system
}

// lacksLocksOf reports whether s is known not to have other's latest data, because it is unrelated or
// on an older timeline.
func (s server) lacksLocksOf(other server) bool { return s.unrelated(other) || other.succeeds(s) }

// serverKey is the key under which a connection's CustomData stores its server.
const serverKey = "pawl.server"

func serverOf(conn *pgconn.PgConn) server {
	s, _ := conn.CustomData()[serverKey].(server)
	return s
}

// identify returns the function that validates a new connection to host. That function rejects a
// read-only server. For a writable server, it queries the server's identity, and stores the identity
// in the connection.
//
// By default every user may call the SQL functions in these queries. But an operator can revoke that
// permission, and old servers and some hosted ones lack the functions in the last queries. In that
// case only the results before the first error are used.
func identify(host string) pgconn.ValidateConnectFunc {
	questions := [...]string{
		`SHOW transaction_read_only`,
		`SELECT (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint`,
		`SELECT system_identifier FROM pg_control_system()`,
		`SELECT CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END`,
	}
	// skipped is the number of queries to omit from the end of the list. Once a query has failed, later
	// connections omit it and those after it, so that the server logs the error only once.
	var skipped atomic.Int32
	return func(ctx context.Context, conn *pgconn.PgConn) error {
		results, err := conn.Exec(ctx, strings.Join(questions[:len(questions)-int(skipped.Load())], "; ")).ReadAll()
		answers, n := [len(questions)]string{1: host}, 0
		if at := addressOf(ctx); !at.local() {
			answers[1] = at.name
		}
		for ; n < min(len(results), len(answers)) && len(results[n].Rows) == 1 && len(results[n].Rows[0]) == 1; n++ {
			answers[n] = string(results[n].Rows[0][0])
		}
		if err != nil {
			if n == 0 || !hasCode(err, "42", "0A", "55", "XX") {
				return err
			}
			skipped.Store(int32(len(questions) - n))
		}
		if answers[0] != "off" {
			return pgconn.ErrReadOnlyConnection
		}
		conn.CustomData()[serverKey] = server{started: answers[1], system: answers[2], timeline: answers[3]}
		return nil
	}
}

// hasCode reports whether err has an SQLSTATE that begins with one of the prefixes.
func hasCode(err error, prefixes ...string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(e.Code, p) })
}
