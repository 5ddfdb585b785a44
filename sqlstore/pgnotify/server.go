package pgnotify

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"
)

// A server is a running PostgreSQL that takes writes. Its address does not identify it, because
// it may have several names, and poolers in front of it.
//
// Its standbys share its system identifier, so it is known by the time of its start. The same
// identifier with a later timeline shows a successor.
type server struct {
	started  string // in microseconds, so no two servers share it; the name of its address if it is not told
	system   string // from initdb; a standby has that of its primary. Empty if it is not told
	timeline string // eight hex digits; a promotion raises it. Empty if it is not told
}

func (s server) is(other server) bool { return s.started == other.started }

// succeeds reports whether s was promoted from the data of other.
func (s server) succeeds(other server) bool {
	return s.system == other.system && other.timeline != "" && s.timeline > other.timeline
}

// unrelated reports whether neither server has ever been a standby of the other.
func (s server) unrelated(other server) bool {
	return s.system != "" && other.system != "" && s.system != other.system
}

// lacksLocksOf reports whether s is known not to continue the data of other.
func (s server) lacksLocksOf(other server) bool { return s.unrelated(other) || other.succeeds(s) }

// serverKey names the server in the custom data of a connection.
const serverKey = "pawl.server"

func serverOf(conn *pgconn.PgConn) server {
	s, _ := conn.CustomData()[serverKey].(server)
	return s
}

// identify returns the check of a new connection to host. It refuses a server that only reads,
// and notes any other in the connection.
//
// By default every user may call these functions. But an operator can revoke them, and old
// servers and some hosted ones lack the later ones. The answers before the first error count.
func identify(host string) pgconn.ValidateConnectFunc {
	questions := [...]string{
		`SHOW transaction_read_only`,
		`SELECT (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint`,
		`SELECT system_identifier FROM pg_control_system()`,
		`SELECT CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END`,
	}
	var skipped atomic.Int32 // so that the server logs the error only once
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
