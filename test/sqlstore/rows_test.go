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
		tables := []string{"pawl_lock"}
		if d.dialect == sqlstore.MySQL {
			tables = append(tables, "pawl_turn")
		}
		for _, table := range tables {
			var n int
			if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM "+table).Scan(&n); err != nil || n != 2 {
				t.Errorf("%s has %d rows, %v, want those of the two keys in use", table, n, err)
			}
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

// On MySQL, a key has two rows. A client that dies during the key's first acquire may leave only one.
func TestHalfOfAKeyDoesNoHarm(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, d *database) {
		db := d.open()
		run(t, db, "CREATE TRIGGER vanish BEFORE INSERT ON pawl_lock FOR EACH ROW SIGNAL SQLSTATE '45000'")
		for _, key := range []string{"a", "young", "z"} {
			if err := try(t, d.backend(db), mutex(key, time.Minute)); err == nil {
				t.Fatal("the second row was written")
			}
		}
		run(t, db, "DROP TRIGGER vanish", // and age two of the rows by years
			`UPDATE pawl_turn SET state = REPLACE(state, '"day":2', '"day":1') WHERE name <> 'young'`)
		for _, key := range []string{"m", "n", "o"} {
			want(t, "a new key", cycles(t, d.backend(db), key), nil)
		}
		var names string
		if err := db.QueryRow("SELECT GROUP_CONCAT(name ORDER BY name) FROM pawl_turn").Scan(&names); err != nil || names != "m,n,o,young" {
			t.Errorf("pawl_turn has %q, %v, want m,n,o,young", names, err)
		}
		run(t, db, "DELETE FROM pawl_turn WHERE name = 'm'")
		acquire(t, d.backend(db), mutex("m", time.Minute))
		acquire(t, d.backend(db), mutex("young", time.Minute))
	}
	on(t, "MariaDB", mariaDB, test)
	on(t, "MySQL", mySQL, test)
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
