// Package sqlcheck finds the settings of a database for which no client can make up. The
// backend refuses to grant under them, and the doctor reports them.
package sqlcheck

import (
	"context"
	"database/sql"
	"strings"

	"github.com/pawlock/pawl/internal/sqltext"
)

// consent, in the comment of pawl_lock, accepts that a crash may forget locks.
const consent = "pawl: not durable"

// A Flaw is a setting under which a lock can get two holders.
type Flaw struct {
	What     string // names the setting and its effect
	Fix      string // the statement that corrects it
	Accept   string // the statement that accepts the risk; empty if there is none
	Accepted bool
}

// Remedy tells a person what to do.
func (f *Flaw) Remedy() string {
	if f.Accept == "" {
		return "run `" + f.Fix + "`"
	}
	return "run `" + f.Fix + "`, or accept the risk with `" + f.Accept + "`"
}

// Postgres returns the flaw of a PostgreSQL database, or nil.
func Postgres(ctx context.Context, q sqltext.Session) (*Flaw, error) {
	var unlogged, accepted bool
	err := q.QueryRowContext(ctx, `SELECT relpersistence = 'u', coalesce(obj_description(oid, 'pg_class'), '') LIKE '%`+consent+`%'
FROM pg_class WHERE oid = 'pawl_lock'::regclass`).Scan(&unlogged, &accepted)
	if err != nil || !unlogged {
		return nil, err
	}
	return &Flaw{
		What:     "pawl_lock is UNLOGGED, so a crash of the server forgets all locks",
		Fix:      "ALTER TABLE pawl_lock SET LOGGED",
		Accept:   "COMMENT ON TABLE pawl_lock IS '" + consent + "'",
		Accepted: accepted,
	}, nil
}

// MySQL returns the worst flaw of a MySQL or MariaDB database, or nil.
func MySQL(ctx context.Context, q sqltext.Session) (*Flaw, error) {
	const of = ` FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = `
	var (
		engines [2]sql.NullString
		comment sql.NullString
		flush   int
		login   sql.NullString
		width   int
	)
	err := q.QueryRowContext(ctx, `SELECT (SELECT engine`+of+`'pawl_lock'), (SELECT engine`+of+`'pawl_turn'),
(SELECT table_comment`+of+`'pawl_lock'), @@innodb_flush_log_at_trx_commit, @@init_connect, OCTET_LENGTH('a') LIMIT 1`).
		Scan(&engines[0], &engines[1], &comment, &flush, &login, &width)
	if err != nil {
		return nil, err
	}
	if leavesTransaction(login.String) {
		return &Flaw{
			What: "init_connect leaves a transaction open, so no grant is committed",
			Fix:  "SET GLOBAL init_connect = 'SET autocommit = 0'",
		}, nil
	}
	if width != 1 {
		return &Flaw{
			What: "character_set_connection has several bytes for an ASCII letter, which garbles the names of locks",
			Fix:  "SET character_set_connection = utf8mb4",
		}, nil
	}
	// A server may put another engine in the place of the one that CREATE TABLE names.
	for i, table := range []string{"pawl_lock", "pawl_turn"} {
		if e := engines[i]; e.Valid && e.String != "InnoDB" {
			return &Flaw{
				What: table + " has ENGINE=" + e.String + ", and locks need the transactions of InnoDB",
				Fix:  "ALTER TABLE " + table + " ENGINE=InnoDB",
			}, nil
		}
	}
	if flush != 0 {
		return nil, nil
	}
	return &Flaw{
		What:     "innodb_flush_log_at_trx_commit is 0, so a crash of the server forgets the latest locks",
		Fix:      "SET GLOBAL innodb_flush_log_at_trx_commit = 1",
		Accept:   "ALTER TABLE pawl_lock COMMENT '" + consent + "'",
		Accepted: strings.Contains(comment.String, consent),
	}, nil
}

// leavesTransaction reports whether statements begin a transaction, and don't end it. MySQL
// has no variable that tells whether a session is in one.
func leavesTransaction(statements string) (open bool) {
	for s := range strings.SplitSeq(strings.ToUpper(statements), ";") {
		switch s = strings.Join(strings.Fields(s), " "); {
		case s == "BEGIN", s == "BEGIN WORK", strings.HasPrefix(s, "START TRANSACTION"):
			open = true
		case strings.HasPrefix(s, "COMMIT"), strings.HasPrefix(s, "ROLLBACK"):
			open = strings.Contains(s, "AND CHAIN")
		}
	}
	return open
}
