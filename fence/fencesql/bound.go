package fencesql

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/pawlock/pawl/internal/sqltext"
)

// BoundTo implements [github.com/pawlock/pawl/fence.Inspector].
func (g *Guard) BoundTo(ctx context.Context, resource, key string) (bool, error) {
	tx, err := g.db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true}) // as in Do, all statements need one connection
	if err != nil {
		return false, err
	}
	defer tx.Rollback()

	conn := sqltext.ConnOf(tx)
	rows, keys, err := spell(ctx, conn, g.dialect, names{resource, escape(key)})
	if err != nil {
		return false, failed(resource, err)
	}
	for _, row := range rows {
		stored, err := lockOf(ctx, conn, g.dialect, row.resource)
		switch {
		case errors.Is(err, sql.ErrNoRows):
		case err != nil:
			return false, failed(resource, err)
		case stored == row.key, slices.Contains(keys, stored):
			return true, nil
		}
	}
	return false, nil
}

// lockOf returns the lock name in the row of resource, as it is stored.
func lockOf(ctx context.Context, conn sqltext.Conn, d Dialect, resource string) (string, error) {
	var key []byte
	var err error
	switch query := statements[d].lock; d {
	case PostgreSQL:
		err = conn.QueryRow(ctx, query, []byte(resource)).Scan((*sqltext.Hex)(&key))
	case MySQL:
		err = conn.QueryRow(ctx, query, hex.EncodeToString([]byte(resource))).Scan(&key)
	default:
		err = conn.QueryRow(ctx, query, resource).Scan(&key)
	}
	return string(key), err
}
