package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
)

func TestAStatementThatIsRepeatedAfterADeadlockCommitsNothing(t *testing.T) {
	d := mariaDB(t)
	db := d.open()
	execute(t, db, "CREATE TABLE account (id int PRIMARY KEY)")

	rival, err := db.Begin()
	must(t, err)
	defer rival.Rollback()
	_, err = rival.Exec("INSERT INTO account SELECT seq FROM seq_2_to_100") // the smaller transaction loses
	must(t, err)

	err = fencesql.New(db, d.dialect).Transact(t.Context(), memoryClient(t).Mutex("k"), func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO account VALUES (1)")
		must(t, err)
		go rival.Exec("INSERT INTO account VALUES (1)")
		if _, err := tx.ExecContext(ctx, "INSERT INTO account VALUES (2)"); err == nil || !strings.Contains(err.Error(), "Deadlock") {
			t.Errorf("got %v, want a deadlock", err)
		}
		return d.append(ctx, tx, "k", "the second half")
	})
	if written := d.read(t, db, "k"); err == nil || written != nil {
		t.Errorf("got %v and the data %q, want an error and no data", err, written)
	}
}

func TestThePoolKeepsItsAutocommit(t *testing.T) {
	d := mariaDB(t)
	db, client := d.open(), memoryClient(t)
	db.SetMaxOpenConns(1)
	autocommit := func() (on bool) {
		must(t, db.QueryRow("SELECT @@autocommit").Scan(&on))
		return on
	}

	for name, c := range map[string]struct {
		end  func(tx *sql.Tx, hangUp func()) error
		rows int
	}{
		"a commit":            {func(*sql.Tx, func()) error { return nil }, 1},
		"an error":            {func(*sql.Tx, func()) error { return fs.ErrNotExist }, 0},
		"a hang-up":           {func(_ *sql.Tx, hangUp func()) error { hangUp(); return nil }, 0},
		"the work's rollback": {func(tx *sql.Tx, _ func()) error { return tx.Rollback() }, 0},
	} {
		ctx, hangUp := context.WithCancel(t.Context())
		err := fencesql.New(db, d.dialect).Transact(ctx, client.Mutex("k"), func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(d.append(ctx, tx, name, "x"), c.end(tx, hangUp))
		})
		hangUp()
		if rows := len(d.read(t, db, name)); rows != c.rows || !autocommit() {
			t.Errorf("after %s (%v): got %d rows and autocommit %t, want %d and true", name, err, rows, autocommit(), c.rows)
		}

		var left sql.NullString
		must(t, db.QueryRow("SELECT @pawl_autocommit").Scan(&left))
		if left.Valid {
			t.Errorf("after %s: got %q in @pawl_autocommit, want NULL", name, left.String)
		}
	}

	execute(t, db, "SET autocommit = 0")
	must(t, fencesql.New(db, d.dialect).Transact(t.Context(), client.Mutex("k"), func(context.Context, *sql.Tx) error { return nil }))
	if autocommit() {
		t.Error("got autocommit, want the connection's own setting")
	}
}

func TestATransactionLocksOnlyItsOwnRowsOnMySQL(t *testing.T) {
	d, client := mariaDB(t), memoryClient(t)
	guard := fencesql.New(d.open(), d.dialect)
	nothing := func(context.Context, *sql.Tx) error { return nil }
	must(t, guard.Transact(t.Context(), client.Mutex("c"), nothing))

	others := client.Multi(client.Mutex("a"), client.Mutex("b"), client.Mutex("d"), client.Mutex("e"))
	must(t, guard.TransactMulti(t.Context(), others, func(context.Context, *sql.Tx) error {
		return guard.Transact(t.Context(), client.Mutex("c"), nothing)
	}))
}
