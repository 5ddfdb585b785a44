package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
)

// A caller is a guard that runs the check in the caller's own transaction, at the given isolation
// level.
type caller struct {
	db      *sql.DB
	dialect fencesql.Dialect
	level   sql.IsolationLevel
}

type ownKey struct{}

func (c *caller) Do(ctx context.Context, resource string, token pawl.Token, write func(context.Context) error) error {
	inner, err := fence.Enter(ctx, c, resource, token)
	if err != nil {
		return err
	}
	tx, err := c.db.BeginTx(ctx, &sql.TxOptions{Isolation: c.level})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := fencesql.Check(ctx, tx, c.dialect, resource, token); err != nil {
		return err
	}
	if err := write(context.WithValue(inner, ownKey{}, tx)); err != nil {
		return err
	}
	return tx.Commit()
}

// A guard keeps its guarantees in a caller's transaction, at every isolation level.
func conformanceAtEachLevel(t *testing.T, d *database) {
	levels := []sql.IsolationLevel{sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}
	if d.dialect == fencesql.SQLite {
		levels = []sql.IsolationLevel{sql.LevelDefault} // SQLite has only one level
	}
	for _, level := range levels {
		t.Run(level.String(), func(t *testing.T) {
			conform(t, d, func(db *sql.DB) fence.Guard { return &caller{db, d.dialect, level} })
		})
	}
}

// The database can end a transaction in the middle of a write, because of a deadlock or a schema
// change. The rest of the write then runs outside the transaction. Do must return an error even if the
// write function ignored the database's.
func aTransactionThatEndsEarlyIsNoSuccess(t *testing.T, d *database) {
	if d.dialect == fencesql.PostgreSQL {
		t.Skip("after an error a transaction takes no more statements, and a schema is changed within it")
	}
	db := d.open()
	guard := fencesql.New(db, d.dialect)
	for how, end := range map[string]func(ctx context.Context, tx *sql.Tx){
		"a deadlock":       func(ctx context.Context, tx *sql.Tx) { d.deadlock(t, ctx, tx) },
		"a schema change":  func(ctx context.Context, tx *sql.Tx) { tx.ExecContext(ctx, "CREATE TABLE early (n int)") },
		"a plain rollback": func(ctx context.Context, tx *sql.Tx) { tx.ExecContext(ctx, "ROLLBACK") },
	} {
		if d.dialect == fencesql.SQLite && how != "a plain rollback" {
			continue // SQLite has no deadlocks, and its schema changes are transactional
		}
		err := guard.Do(t.Context(), "early", pawl.Token{Key: "k", Number: 5}, func(ctx context.Context) error {
			tx, _ := fencesql.TxFromContext(ctx)
			end(ctx, tx)
			return d.append(ctx, tx, "early", "x")
		})
		if err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("%s: got %v, want that the transaction has ended", how, err)
		}
	}
}

// deadlock causes a deadlock. The database picks tx as the victim, because the other transaction has
// written more.
func (d *database) deadlock(t *testing.T, ctx context.Context, tx *sql.Tx) {
	t.Helper()
	exec := func(on interface {
		ExecContext(context.Context, string, ...any) (sql.Result, error)
	}, query string) error {
		_, err := on.ExecContext(ctx, query)
		return err
	}
	db := d.open()
	for _, query := range []string{"DROP TABLE IF EXISTS duel", "CREATE TABLE duel (n int PRIMARY KEY, v int) ENGINE=InnoDB", "INSERT INTO duel VALUES (1, 0), (2, 0)"} {
		if err := exec(db, query); err != nil {
			t.Fatal(err)
		}
	}
	other, err := db.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Rollback()
	for i := range 50 {
		if err := exec(other, fmt.Sprintf("INSERT INTO duel VALUES (%d, 0)", 10+i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(exec(other, "UPDATE duel SET v = 1 WHERE n = 1"), exec(tx, "UPDATE duel SET v = 2 WHERE n = 2")); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- exec(other, "UPDATE duel SET v = 1 WHERE n = 2") }()
	d.awaitWaiter(t)
	if err := exec(tx, "UPDATE duel SET v = 2 WHERE n = 1"); !transient(err) {
		t.Errorf("got %v, want a deadlock", err)
	}
	if err := <-done; err != nil {
		t.Errorf("the adversary: %v", err)
	}
}

// At the stricter isolation levels, PostgreSQL fails a conflicting transaction and expects a retry.
// That error must not be reported as a stale token.
func aSerializationFailureIsNotStale(t *testing.T, d *database) {
	if d.dialect != fencesql.PostgreSQL {
		t.Skip("locks rather than fail")
	}
	db := d.open()
	for _, level := range []sql.IsolationLevel{sql.LevelRepeatableRead, sql.LevelSerializable} {
		resource := "level" + level.String()
		guard := fencesql.New(db, d.dialect)
		nothing := func(context.Context) error { return nil }
		for number := uint64(5); number < 7; number++ { // the first pass inserts the row, and the second updates it
			tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := tx.ExecContext(t.Context(), "SELECT 1 FROM entry"); err != nil { // takes the snapshot
				t.Fatal(err)
			}
			if err := guard.Do(t.Context(), resource, pawl.Token{Key: "k", Number: number}, nothing); err != nil {
				t.Fatal(err)
			}
			err = fencesql.Check(t.Context(), tx, d.dialect, resource, pawl.Token{Key: "k", Number: 9})
			if !transient(err) || errors.Is(err, fence.ErrStale) {
				t.Errorf("%v, after %d: got %v, want a serialization failure", level, number, err)
			}
			tx.Rollback()
		}
		if err := guard.Do(t.Context(), resource, pawl.Token{Key: "k", Number: 9}, nothing); err != nil {
			t.Errorf("%v, tried again: %v", level, err)
		}
	}
}

// A read after the check sees all writes under earlier tokens, at every isolation level,
// if the check comes first.
func snapshotsSeeWhatTheyAreComparedWith(t *testing.T, d *database) {
	db, other := d.open(), fencesql.New(d.open(), d.dialect)
	for _, level := range []sql.IsolationLevel{sql.LevelDefault, sql.LevelRepeatableRead, sql.LevelSerializable} {
		if d.dialect == fencesql.SQLite && level != sql.LevelDefault {
			continue // SQLite has only one level
		}
		resource := "snapshot" + level.String()
		tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
		if err != nil {
			t.Fatal(err)
		}
		err = other.Do(t.Context(), resource, pawl.Token{Key: "k", Number: 5}, func(ctx context.Context) error {
			theirs, _ := fencesql.TxFromContext(ctx)
			return d.append(ctx, theirs, resource, "earlier")
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := fencesql.Check(t.Context(), tx, d.dialect, resource, pawl.Token{Key: "k", Number: 6}); err != nil {
			t.Fatal(err)
		}
		var n int
		if err := tx.QueryRowContext(t.Context(), d.query("SELECT count(*) FROM entry WHERE resource = ?"), resource).Scan(&n); err != nil || n != 1 {
			t.Errorf("%v: the transaction sees %d entries (%v), want the earlier one", level, n, err)
		}
		tx.Rollback()
	}
}

// A transaction whose snapshot predates a newer token's write must still reject an older token. A
// plain read of the mark would accept it.
func anOldSnapshotLetsNobodyPass(t *testing.T, d *database) {
	if d.dialect == fencesql.SQLite {
		t.Skip("a transaction that has read, and is behind, can't write any more")
	}
	db, other := d.open(), fencesql.New(d.open(), d.dialect)
	for _, first := range []uint64{0, 3} { // without and with an existing row
		resource := fmt.Sprint("old", first)
		nothing := func(context.Context) error { return nil }
		if first > 0 {
			if err := other.Do(t.Context(), resource, pawl.Token{Key: "k", Number: first}, nothing); err != nil {
				t.Fatal(err)
			}
		}
		for _, level := range []sql.IsolationLevel{sql.LevelDefault, sql.LevelRepeatableRead} {
			tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
			if err != nil {
				t.Fatal(err)
			}
			var n int
			if err := tx.QueryRowContext(t.Context(), "SELECT count(*) FROM pawl_fence").Scan(&n); err != nil {
				t.Fatal(err)
			}
			if err := other.Do(t.Context(), resource, pawl.Token{Key: "k", Number: 7}, nothing); err != nil {
				t.Fatal(err)
			}
			err = fencesql.Check(t.Context(), tx, d.dialect, resource, pawl.Token{Key: "k", Number: 6})
			if !errors.Is(err, fence.ErrStale) && !transient(err) {
				t.Errorf("%v: 6 after 7, with a snapshot of before: got %v, want ErrStale, or to try again", level, err)
			}
			tx.Rollback()
		}
	}
}

// The mark survives a database crash, as the data does.
func aTokenIsAsDurableAsTheData(t *testing.T, d *database) {
	if d.restart == nil {
		t.Skip("there is no server to crash")
	}
	write := func(number uint64) error {
		return fencesql.New(d.open(), d.dialect).Do(t.Context(), "durable", pawl.Token{Key: "k", Number: number}, func(ctx context.Context) error {
			tx, _ := fencesql.TxFromContext(ctx)
			return d.append(ctx, tx, "durable", fmt.Sprint(number))
		})
	}
	if err := write(7); err != nil {
		t.Fatal(err)
	}
	d.restart()
	if err := write(6); !errors.Is(err, fence.ErrStale) {
		t.Errorf("6, after a crash that came after 7: got %v, want ErrStale", err)
	}
	if got := d.read(t, d.open(), "durable"); !slices.Equal(got, []string{"7"}) {
		t.Errorf("the data is %q, want 7 alone", got)
	}
}

func aMissingTableIsSaid(t *testing.T, d *database) {
	db := d.open()
	if _, err := db.ExecContext(t.Context(), "DROP TABLE pawl_fence"); err != nil {
		t.Fatal(err)
	}
	err := fencesql.New(db, d.dialect).Do(t.Context(), "r", pawl.Token{Key: "k", Number: 5}, func(context.Context) error {
		t.Error("the write was called")
		return nil
	})
	if err == nil || errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "pawl_fence") {
		t.Errorf("got %v, want an error that names the table", err)
	}
}
