package sqlcheck

import (
	"context"
	"database/sql"
	"errors"
	"strings"
)

const (
	// withParts names the lock table and its partitions.
	withParts = `WITH RECURSIVE parts (id) AS (
	SELECT 'pawl_lock'::regclass::oid UNION SELECT inhrelid FROM pg_inherits JOIN parts ON inhparent = id)
`
	tableComment = `coalesce(obj_description('pawl_lock'::regclass, 'pg_class'), '')`
)

// Postgres returns the most serious flaw in a PostgreSQL database's settings, or nil if there is none.
func Postgres(ctx context.Context, conn *sql.Conn) (*Flaw, error) {
	if flaw, err := subscribed(ctx, conn); flaw != nil || err != nil {
		return flaw, err
	}

	var unlogged, comment string
	err := conn.QueryRowContext(ctx, withParts+`SELECT id::regclass::text, `+tableComment+`
FROM parts JOIN pg_class c ON c.oid = id WHERE relpersistence = 'u' LIMIT 1`).Scan(&unlogged, &comment)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &Flaw{
		What:     unlogged + " is UNLOGGED, so a server crash loses its locks",
		Fix:      "ALTER TABLE " + unlogged + " SET LOGGED",
		Accept:   acceptOnPostgres(comment, notDurable),
		Accepted: strings.Contains(comment, notDurable),
	}, nil
}

// subscribed returns a flaw if logical replication writes to the lock table, unless that risk was
// accepted. A server that hides its subscriptions has none.
//
// Before version 14, only a superuser may read pg_subscription.oid, so the query finds a subscription by
// its name, which is unique in a database.
func subscribed(ctx context.Context, conn *sql.Conn) (*Flaw, error) {
	var name, comment string
	err := conn.QueryRowContext(ctx, withParts+`SELECT quote_ident(subname), `+tableComment+`
FROM parts JOIN pg_subscription_rel ON srrelid = id
JOIN pg_subscription ON subname = (pg_identify_object_as_address('pg_subscription'::regclass, srsubid, 0)).object_names[1]
WHERE subenabled AND subdbid = (SELECT oid FROM pg_database WHERE datname = current_database()) LIMIT 1`).Scan(&name, &comment)
	switch {
	case errors.Is(err, sql.ErrNoRows), hidden(err):
		return nil, nil
	case err != nil, strings.Contains(comment, oneWriter):
		return nil, err
	}
	return &Flaw{
		What:   "pawl_lock is in the subscription " + name + ", so this server could grant locks that its publisher does not know about: use the publisher",
		First:  "after a cutover, move all clients here",
		Fix:    "ALTER SUBSCRIPTION " + name + " DISABLE",
		Accept: acceptOnPostgres(comment, oneWriter),
		Role:   true,
	}, nil
}

// hidden reports whether err says that a catalog is missing, or may not be read.
func hidden(err error) bool {
	var response interface{ SQLState() string }
	return errors.As(err, &response) && (strings.HasPrefix(response.SQLState(), "42") || response.SQLState() == "0A000")
}

func acceptOnPostgres(comment, consent string) string {
	return "COMMENT ON TABLE pawl_lock IS '" + consents(comment, consent) + "'"
}
