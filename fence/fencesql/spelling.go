package fencesql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/sqltext"
)

// The names of a resource and of its lock, as a row has them. One is empty if the database
// can't store it in that spelling.
type names struct{ resource, key string }

// spell returns the rows that can have the mark of n, and all spellings of its key.
//
// A guard that sends a name as text gets the row that the encoding of its connection leads
// to. This package raises the mark in each such row, so that all guards see the token.
func spell(ctx context.Context, tx *sql.Tx, d Dialect, n names) (rows []names, keys []string, err error) {
	if d == SQLite || sqltext.ASCII(n.resource) && sqltext.ASCII(n.key) {
		return []names{n}, nil, nil
	}
	all := []names{{}, n} // the connection's own spelling is the first
	if d == MySQL {
		err = tx.QueryRowContext(ctx, `SELECT CAST(? AS BINARY), CAST(? AS BINARY)`, n.resource, n.key).Scan(&all[0].resource, &all[0].key)
	} else {
		all, err = spellPostgres(ctx, tx, n)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, s := range all {
		keys = append(keys, s.key)
	}
	// A new row gets a spelling of the key that every connection knows.
	common := keys[1:]
	for _, s := range all {
		if s.key == "" || !slices.Contains(common, s.key) && s.resource == n.resource {
			s.key = cmp.Or(common...)
		}
		if s.resource != "" && s.key != "" && !slices.ContainsFunc(rows, func(r names) bool { return r.resource == s.resource }) {
			rows = append(rows, s)
		}
	}
	if rows == nil {
		return nil, nil, fmt.Errorf("%w: the server_encoding can't store the name of the resource or of the lock: use ASCII, or a UTF8 database", pawl.ErrUnsupported)
	}
	slices.SortFunc(rows, func(a, b names) int { return cmp.Compare(a.resource, b.resource) }) // against deadlocks
	return rows, keys, nil
}

func spellPostgres(ctx context.Context, tx *sql.Tx, n names) ([]names, error) {
	server, client, err := sqltext.Encodings(ctx, tx)
	if err != nil {
		return nil, err
	}
	encodings := []string{client, server, "UTF8"}
	all := make([]names, len(encodings))
	for i, from := range encodings {
		if same := slices.Index(encodings, from); same < i {
			all[i] = all[same]
			continue
		}
		if all[i].resource, err = sqltext.Convert(ctx, tx, n.resource, from, server); err != nil {
			return nil, err
		}
		if all[i].key, err = sqltext.Convert(ctx, tx, n.key, from, server); err != nil {
			return nil, err
		}
	}
	return all, nil
}
