package sqlstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
)

func TestTheTableStaysSmall(t *testing.T) {
	if testing.Short() {
		t.Skip("locks 5000 times")
	}
	t.Parallel()
	d := ownPostgres(t) // another test's transaction would keep old row versions alive
	db := d.open()
	b := sqlstore.New(db, d.dialect)
	for range 5000 {
		if err := b.Release(t.Context(), acquire(t, b, mutex("k", time.Minute))); err != nil {
			t.Fatal(err)
		}
	}
	var size int
	if err := db.QueryRowContext(t.Context(), "SELECT pg_total_relation_size('pawl_lock')").Scan(&size); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d KiB", size>>10)
	if size >= 256<<10 {
		t.Errorf("the table has %d bytes after 5000 locks of one key, want less than 256 KiB", size)
	}
}

func TestUnusedKeysLeaveNoRow(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d *database) {
		db := d.open()
		b := sqlstore.New(db, d.dialect)
		for i := range 20 {
			if err := b.Release(t.Context(), acquire(t, b, mutex(fmt.Sprint("old", i), time.Minute))); err != nil {
				t.Fatal(err)
			}
		}
		held := acquire(t, b, mutex("held", 30*24*time.Hour))
		// Age the rows of the old keys, and that of the held key, by three days.
		if _, err := db.ExecContext(t.Context(), "UPDATE pawl_lock SET day = day - 3"); err != nil {
			t.Fatal(err)
		}
		acquire(t, sqlstore.New(db, d.dialect), mutex("new", time.Minute))
		var n int
		if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM pawl_lock").Scan(&n); err != nil || n != 2 {
			t.Errorf("got %d rows, %v, want those of the two keys in use", n, err)
		}
		if _, err := b.Renew(t.Context(), held); err != nil {
			t.Error(err)
		}
	})
}

func TestAMissingTableIsSaid(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d *database) {
		db := d.open()
		if _, err := db.ExecContext(t.Context(), "DROP TABLE pawl_lock"); err != nil {
			t.Fatal(err)
		}
		_, err := sqlstore.New(db, d.dialect).Acquire(t.Context(), mutex("k", time.Minute))
		if !driver.Final(err) || !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "pawl sql --dialect "+string(d.dialect)) {
			t.Errorf("got %v, want what to do", err)
		}
	})
}

func TestMySQLNeedsOnlyTheTablePawlLock(t *testing.T) {
	t.Parallel()
	d := mariaDB(t)
	db := d.open()
	want(t, "migrate", sqlstore.Migrate(t.Context(), db, d.dialect), nil)
	lifeOfAKey(t, d.dialect, d.open, "key")
	if _, err := db.ExecContext(t.Context(), "SELECT 1 FROM pawl_turn"); err == nil {
		t.Error("Migrate has created pawl_turn")
	}
}

// Without a strict sql_mode, MySQL would truncate the record, which makes it unreadable.
func TestAFullRowOfMySQLIsRefused(t *testing.T) {
	t.Parallel()
	d := mySQL(t)
	store, _ := sqlstore.Records(openMySQL(t, d.server, d.name, "sql_mode=''"), d.dialect)
	for _, w := range []record.Write{{State: make([]byte, 8<<20), Grants: true}, {State: make([]byte, 16<<20)}} {
		_, _, err := store.Swap(t.Context(), "k", "", w)
		want(t, "a swap", err, driver.ErrRefused)
	}
}

func TestThousandsOfReleasedKeysHideNoLockAndGo(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d *database) {
		db := d.open()
		b := sqlstore.New(db, d.dialect)
		want(t, "release", b.Release(t.Context(), acquire(t, b, mutex("released", time.Hour))), nil)
		held := acquire(t, b, mutex("z", time.Hour))
		var state string
		want(t, "read", db.QueryRow("SELECT state FROM pawl_lock WHERE name = 'released'").Scan(&state), nil)
		rows := []string{fmt.Sprintf("('torn', 1, 99999, '%s')", state[:len(state)/2])}
		for i := range 2500 {
			rows = append(rows, fmt.Sprintf("('order%d', 1, 1, '%s')", i, state))
		}
		run(t, db, "INSERT INTO pawl_lock (name, version, day, state) VALUES "+strings.Join(rows, ","))
		store, _ := sqlstore.Records(db, d.dialect)
		listed := 0
		for _, err := range store.List(t.Context(), "") {
			want(t, "list", err, nil)
			listed++
		}
		if listed != 2 {
			t.Errorf("got %d records, want the held one and the torn one", listed)
		}
		for _, left := range []int{1500, 500, 0} {
			acquire(t, sqlstore.New(db, d.dialect), mutex(fmt.Sprint("new", left), time.Hour))
			var n int
			if err := db.QueryRow("SELECT count(*) FROM pawl_lock WHERE day = 1").Scan(&n); err != nil || n != left {
				t.Errorf("after a sweep: got %d old rows, %v, want %d", n, err, left)
			}
		}
		_, err := b.Renew(t.Context(), held)
		want(t, "renew", err, nil)
	})
}
