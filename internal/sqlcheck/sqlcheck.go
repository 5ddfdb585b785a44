// Package sqlcheck finds the settings of a database for which no client can make up. The
// backend refuses to grant under them, and the doctor reports them.
package sqlcheck

import (
	"context"
	"database/sql"
	"errors"
)

// These, in the comment of pawl_lock, accept a risk.
const (
	notDurable = "pawl: not durable" // a crash may forget locks
	oneWriter  = "pawl: one writer"  // servers replicate each other, and all clients use the same one
)

// A Flaw is a setting under which a lock can get two holders.
type Flaw struct {
	What     string // names the setting and its effect
	Fix      string // the statement that corrects it
	Accept   string // the statement that accepts the risk; empty if there is none
	Accepted bool
	Role     bool // it is about who takes writes, and not about what is kept
}

// Remedy tells a person what to do.
func (f *Flaw) Remedy() string {
	if f.Accept == "" {
		return "run `" + f.Fix + "`"
	}
	return "run `" + f.Fix + "`, or accept the risk with `" + f.Accept + "`"
}

// Postgres returns the flaw of a PostgreSQL database, or nil.
func Postgres(ctx context.Context, conn *sql.Conn) (*Flaw, error) {
	var (
		unlogged string
		accepted bool
	)
	err := conn.QueryRowContext(ctx, `WITH RECURSIVE parts (id) AS (
	SELECT 'pawl_lock'::regclass::oid UNION SELECT inhrelid FROM pg_inherits JOIN parts ON inhparent = id)
SELECT id::regclass::text, coalesce(obj_description('pawl_lock'::regclass, 'pg_class'), '') LIKE '%`+notDurable+`%'
FROM parts JOIN pg_class c ON c.oid = id WHERE relpersistence = 'u' LIMIT 1`).Scan(&unlogged, &accepted)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &Flaw{
		What:     unlogged + " is UNLOGGED, so a server crash loses its locks",
		Fix:      "ALTER TABLE " + unlogged + " SET LOGGED",
		Accept:   "COMMENT ON TABLE pawl_lock IS '" + notDurable + "'",
		Accepted: accepted,
	}, nil
}
