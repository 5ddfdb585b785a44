package fencesql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/sqltext"
)

// maxBatch limits the size of a statement.
const maxBatch = 500

// checkAll records the tokens of leases, which are exclusive and sorted by key, or returns why one is
// rejected. On PostgreSQL it first sets the canary and the limits.
//
// Every guard locks the rows in the order of their keys, so two transactions can't deadlock here.
func checkAll(ctx context.Context, tx sqltext.Conn, d Dialect, leases pawl.MultiLease) error {
	accepted, err := tryBatch(ctx, tx, d, leases)
	if err != nil {
		return failed(leases[0].Key(), err)
	}
	if accepted == len(leases) {
		return nil
	}

	for _, lease := range leases { // this also finds out which token was rejected, and why
		if err := check(ctx, tx, d, lease.Key(), lease.Token()); err != nil {
			return err
		}
	}
	return nil
}

// tryBatch records all tokens at once if it can, and returns how many the database has accepted.
func tryBatch(ctx context.Context, tx sqltext.Conn, d Dialect, leases pawl.MultiLease) (accepted int, err error) {
	hasSpellings := slices.ContainsFunc(leases, func(l *pawl.Lease) bool { return !sqltext.ASCII(l.Key()) })
	fits := !hasSpellings && len(leases) <= maxBatch

	switch {
	case d == PostgreSQL && fits:
		return postgresBatch(ctx, tx, leases)
	case d == PostgreSQL:
		return 0, tx.Exec(ctx, onPrimary+"SELECT "+settingsSQL(leases))
	case d == MySQL && fits:
		return mysqlBatch(ctx, tx, leases)
	}
	return 0, nil // SQLite has no round trips to save
}

func settingsSQL(leases pawl.MultiLease) string { return setCanarySQL + " || " + limitsSQL(leases) }

// postgresBatchSQL applies the settings before it waits for a row. Its parameters are lists with commas,
// which every driver can send, so that one prepared statement serves any number of keys.
const postgresBatchSQL = onPrimary + `WITH raised AS (
	INSERT INTO pawl_fence AS f (resource, lock_name, exclusive, shared)
	SELECT convert_from(decode(resource, 'hex'), 'UTF8'), convert_from(decode(lock_name, 'hex'), 'UTF8'), token::bigint, 0
	FROM unnest(string_to_array($1, ','), string_to_array($2, ','), string_to_array($3, ','))
		WITH ORDINALITY AS wanted (resource, lock_name, token, place)
	WHERE (SELECT %s) <> '' ORDER BY place
	ON CONFLICT (resource) DO UPDATE SET exclusive = excluded.exclusive
	WHERE f.lock_name = excluded.lock_name AND greatest(f.exclusive, f.shared) <= excluded.exclusive
	RETURNING true)
SELECT count(*) FROM raised`

func postgresBatch(ctx context.Context, tx sqltext.Conn, leases pawl.MultiLease) (accepted int, err error) {
	var resources, keys, tokens []string
	for _, lease := range leases {
		resources = append(resources, fmt.Sprintf("%x", lease.Key()))
		keys = append(keys, fmt.Sprintf("%x", escape(lease.Key())))
		tokens = append(tokens, fmt.Sprint(lease.Token().Number))
	}

	query := fmt.Sprintf(postgresBatchSQL, settingsSQL(leases))
	err = tx.QueryRow(ctx, query, strings.Join(resources, ","), strings.Join(keys, ","), strings.Join(tokens, ",")).Scan(&accepted)
	return accepted, err
}

// MySQL has no RETURNING, so a second statement counts the rows. The values are hex and decimal digits
// in the text, because parameters would cost a round trip to prepare each statement.
const (
	mysqlBatchSQL = `INSERT INTO pawl_fence (resource, lock_name, exclusive, shared) VALUES %s
ON DUPLICATE KEY UPDATE exclusive =
	IF(lock_name = VALUES(lock_name) AND GREATEST(exclusive, shared) <= VALUES(exclusive), VALUES(exclusive), exclusive)`

	// Without the hint, a scan of a small table would lock the rows of other keys.
	mysqlCountSQL = `SELECT count(*) FROM pawl_fence FORCE INDEX (PRIMARY) WHERE %s FOR UPDATE`
)

func mysqlBatch(ctx context.Context, tx sqltext.Conn, leases pawl.MultiLease) (accepted int, err error) {
	var rows, isOurs []string
	for _, lease := range leases {
		resource, key, token := lease.Key(), escape(lease.Key()), lease.Token().Number
		rows = append(rows, fmt.Sprintf("(X'%x', X'%x', %d, 0)", resource, key, token))
		isOurs = append(isOurs, fmt.Sprintf("(resource = X'%x' AND lock_name = X'%x' AND exclusive = %d AND shared <= exclusive)", resource, key, token))
	}

	if err := tx.Exec(ctx, fmt.Sprintf(mysqlBatchSQL, strings.Join(rows, ", "))); err != nil {
		return 0, err
	}
	err = tx.QueryRow(ctx, fmt.Sprintf(mysqlCountSQL, strings.Join(isOurs, " OR "))).Scan(&accepted)
	return accepted, err
}
