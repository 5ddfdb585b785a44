// Package fencesql guards what is in a database, inside the transaction that
// writes it.
//
//	guard := fencesql.New(db, fencesql.PostgreSQL)
//	...
//	err = fence.Do(ctx, guard, "invoice/42", func(ctx context.Context) error {
//		tx, _ := fencesql.TxFromContext(ctx)
//		_, err := tx.ExecContext(ctx, "UPDATE invoice SET paid = true WHERE id = 42")
//		return err
//	})
//
// If you already have a transaction, call [Check] in it. The marks are in the table
// pawl_fence, which [Migration] creates in the same database. So marks and data are
// committed together, or not at all.
package fencesql

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/internal/sqltext"
)

// A Guard guards what is in one database. It may be used by any number of
// goroutines, and beside others, of other processes and in other languages,
// that do as docs/internals/protocol.md says.
type Guard struct {
	db      *sql.DB
	dialect Dialect
}

// New returns a guard of what is in db. It does no I/O: a missing table is an
// error of the first Do. A nil db, or a dialect that is none, panics.
func New(db *sql.DB, d Dialect) *Guard {
	if db == nil {
		panic("fencesql: the database is nil")
	}
	d.mustBeKnown()
	return &Guard{db: db, dialect: d}
}

// Do implements [fence.Guard]. It begins a transaction at the isolation level that
// is the database's default, checks token, calls write, and commits. Write finds
// the transaction with [TxFromContext], and must neither commit it nor roll it
// back. If write fails, or panics, all is rolled back, its token included.
//
// write must stop at the first error of a statement, and return it. MySQL rolls back the
// whole transaction at a deadlock, and commits it before a statement that changes a
// schema. Later statements are outside of the transaction, and not protected. Then Do
// returns an error, but that is too late for those statements.
//
// A Do inside the write of another Do on the same database is [fence.ErrNested], whatever
// the guard and the resource. It would be a second transaction, which might wait for ever
// for the locks of the first. To write to several resources, call [Check] for the others
// in the same transaction.
//
// The row of the resource stays locked until the end, so two writes to one resource take
// turns. If two writes conflict, the database may return an error that asks you to try
// again: a deadlock, or a serialization failure. Do so, because nothing was written.
// After an error of the commit itself it is unknown whether the data was written.
func (g *Guard) Do(ctx context.Context, resource string, token pawl.Token, write func(ctx context.Context) error) (err error) {
	inner, err := fence.Enter(ctx, g, resource, token)
	if err != nil {
		return err
	}
	if outer, ok := ctx.Value(txKey{}).(within); ok && outer.db == g.db {
		return fmt.Errorf("%w: %q is in the database of a write that is under way: Check it in that transaction", fence.ErrNested, resource)
	}
	tx, err := g.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	committed := false
	defer func() {
		if !committed { // also if write panics
			if back := tx.Rollback(); back != nil && !errors.Is(back, sql.ErrTxDone) {
				err = errors.Join(err, fmt.Errorf("roll back: %w", back))
			}
		}
	}()
	if err := check(ctx, tx, g.dialect, resource, token); err != nil {
		return err
	}
	s := statements[g.dialect]
	if s.begun != "" {
		if _, err := tx.ExecContext(ctx, s.begun); err != nil {
			return failed(resource, err)
		}
	}
	if err := write(context.WithValue(inner, txKey{}, within{g.db, tx})); err != nil {
		return err
	}
	if s.ends != "" {
		if _, err := tx.ExecContext(ctx, s.ends); err != nil {
			return fmt.Errorf("fencesql: the transaction of the write to %q did not last as long as the write, of which a part may have been made unguarded: %w", resource, err)
		}
	}
	committed = true // or in doubt, and then there is nothing to roll back either
	return tx.Commit()
}

type txKey struct{}

// within is what the context of a write has at txKey.
type within struct {
	db *sql.DB
	tx *sql.Tx
}

// TxFromContext returns the transaction of the innermost [Guard.Do] that ctx is
// inside of.
func TxFromContext(ctx context.Context) (*sql.Tx, bool) {
	w, ok := ctx.Value(txKey{}).(within)
	return w.tx, ok
}

// Check returns nil if token may write to resource, and remembers it, inside tx.
// Else it returns a [*fence.StaleError] or a [*fence.OtherLockError], and tx must
// be rolled back; so it must after any other error, none of which means that the
// token is stale.
//
// Stop at the first error of a statement: a database that has rolled back by then, as
// MySQL at a deadlock, makes what comes next without a transaction, and unguarded.
//
// Call it before the first write, once for each resource that tx writes to. So a stale
// holder never waits for the locks of others. Check locks the row of the resource until
// tx ends.
//
// After Check, tx sees all data that was committed under earlier tokens, at every
// isolation level. Or it fails with an error of the database that asks you to try again.
// But if the snapshot is taken at the first read, as with MySQL's REPEATABLE READ, call
// Check before any read.
func Check(ctx context.Context, tx *sql.Tx, d Dialect, resource string, token pawl.Token) error {
	d.mustBeKnown()
	if err := fence.Validate(resource, token); err != nil {
		return err
	}
	return check(ctx, tx, d, resource, token)
}

// check accepts token if the mark under each spelling of resource does.
func check(ctx context.Context, tx *sql.Tx, d Dialect, resource string, token pawl.Token) error {
	rows, keys, err := spell(ctx, tx, d, names{resource, escape(token.Key)})
	if err != nil {
		return failed(resource, err)
	}
	for _, row := range rows {
		mark, err := raise(ctx, tx, d, row, token)
		if err == nil && mark.Key != row.key && slices.Contains(keys, mark.Key) {
			row.key = mark.Key
			mark, err = raise(ctx, tx, d, row, token)
		}
		if err != nil {
			return failed(resource, err)
		}
		if mark.Key == row.key {
			mark.Key = strings.Clone(token.Key) // an error may keep it
		} else {
			mark.Key = unescape(mark.Key)
		}
		next, err := mark.Raise(resource, token)
		if err != nil {
			return err
		}
		if next != mark {
			return failed(resource, fmt.Errorf("the mark is %+v, and should be %+v: the table is not as the migration makes it", mark, next))
		}
	}
	return nil
}

// raise raises a mark in one statement, which creates or locks its row. It returns the row,
// with the key as it is stored. If the mark was not raised, the token is stale.
func raise(ctx context.Context, tx *sql.Tx, d Dialect, n names, token pawl.Token) (fence.Mark, error) {
	var (
		exclusive, shared int64
		key               []byte
		err               error
	)
	if token.Shared {
		shared = int64(token.Number)
	} else {
		exclusive = int64(token.Number)
	}
	switch s := statements[d]; d {
	case PostgreSQL:
		err = tx.QueryRowContext(ctx, s.raise, []byte(n.resource), []byte(n.key), exclusive, shared).Scan((*sqltext.Hex)(&key), &exclusive, &shared)
	case MySQL:
		resource := hex.EncodeToString([]byte(n.resource))
		if _, err = tx.ExecContext(ctx, s.raise, resource, hex.EncodeToString([]byte(n.key)), exclusive, shared); err == nil {
			err = tx.QueryRowContext(ctx, s.read, resource).Scan(&key, &exclusive, &shared)
		}
	default:
		err = tx.QueryRowContext(ctx, s.raise, n.resource, n.key, exclusive, shared).Scan(&key, &exclusive, &shared)
	}
	return fence.Mark{Key: string(key), Exclusive: uint64(exclusive), Shared: uint64(shared)}, err
}

func failed(resource string, err error) error {
	return fmt.Errorf("fencesql: check the token of %q in the table pawl_fence: %w", resource, err)
}

// The name of a lock may have a NUL, which PostgreSQL has in no text.
var (
	escaper   = strings.NewReplacer("%", "%25", "\x00", "%00")
	unescaper = strings.NewReplacer("%25", "%", "%00", "\x00")
)

func escape(key string) string   { return escaper.Replace(key) }
func unescape(key string) string { return unescaper.Replace(key) }
