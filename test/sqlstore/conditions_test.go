package sqlstore_test

import (
	"bytes"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
)

// Each dialect has a separate test, so that checking a mutant starts only one server.

func TestConditionsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	d := onPostgres(t, testserver.SharedPostgres(t), "ENCODING LATIN1")
	conditions(t, d, "k")
	conditions(t, d, "tür") // in this encoding, a non-ASCII key has two rows
}

func TestConditionsOfMariaDB(t *testing.T) { t.Parallel(); conditions(t, mariaDB(t), "k") }
func TestConditionsOfMySQL(t *testing.T)   { t.Parallel(); conditions(t, mySQL(t), "k") }
func TestConditionsOfSQLite(t *testing.T)  { t.Parallel(); conditions(t, sqliteFile(t), "k") }

// conditions violates each precondition of a swap in isolation, and checks that the swap does not
// write.
func conditions(t *testing.T, d *database, key string) {
	ctx, db := t.Context(), d.open()
	store, _ := sqlstore.Records(db, d.dialect)
	late, soon := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for _, grants := range []bool{false, true} {
		key := fmt.Sprint(key, grants)
		swap := func(what, old string, before time.Time, writes bool) string {
			t.Helper()
			state := fmt.Sprintf(`{"key":%q,"case":%q}`, key, what)
			version, found, err := store.Swap(ctx, key, old, record.Write{State: []byte(state), Before: before, Until: soon, Grants: grants})
			if r, _ := store.Load(ctx, key); !found.Now.IsZero() && (found.Version != r.Version || !bytes.Equal(found.State, r.State)) {
				t.Fatalf("%s, %s: the swap has found %+v, and a load %+v", key, what, found, r)
			}
			if err != nil || (version != "") != writes || writes && version == old {
				t.Fatalf("%s, %s: got the version %q after %q, %v, want a write: %t", key, what, version, old, err, writes)
			}
			return version
		}
		swap("a late first write", "", late, false)
		first := swap("a first write", "", soon, true)
		swap("a second first write", "", soon, false)
		swap("a late write", first, late, false)
		second := swap("a write", first, soon, true)
		swap("a write of an old version", first, soon, false)
		swap("a write after these", second, soon, true)
	}

	if d.dialect == sqlstore.SQLite {
		return // SQLite allows only one writing transaction
	}
	acquire(t, d.backend(db), mutex(key, time.Hour))
	r, err := store.Load(ctx, key)
	want(t, "load", err, nil)

	// A transaction keeps the row locked, without changing it, until the grant's deadline has passed.
	tx := begin(t, db, sql.LevelDefault)
	_, err = tx.ExecContext(ctx, "SELECT 1 FROM pawl_lock FOR UPDATE")
	want(t, "lock the row", err, nil)
	deadline := time.Now().Add(500 * time.Millisecond)
	time.AfterFunc(time.Until(deadline)+100*time.Millisecond, func() { _ = tx.Rollback() })
	version, _, err := store.Swap(ctx, key, r.Version, record.Write{State: []byte(key), Before: deadline, Until: soon, Grants: true})
	if version != "" || err != nil {
		t.Errorf("%s: got the version %q and %v, want no grant after its deadline", key, version, err)
	}
}
