package sqlstore_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// With synchronous_commit=off, PostgreSQL responds before a commit is on disk. A commit that grants or
// renews a lock must be flushed anyway. This test fails immediately if pawl's statements don't
// override the setting.
func TestPostgresHasALockOnDiskThoughCommitsAreNot(t *testing.T) {
	t.Parallel()
	server := testserver.StartPostgres(t)
	db := connect(t, "pgx", "postgres://postgres@"+server.Addr+"/postgres?sslmode=disable&synchronous_commit=off")
	if err := sqlstore.Migrate(t.Context(), db, sqlstore.PostgreSQL); err != nil {
		t.Fatal(err)
	}
	onDisk := func(what string, write func() error) {
		t.Helper()
		var before string // the WAL position before the write
		if err := db.QueryRowContext(t.Context(), "SELECT pg_current_wal_insert_lsn()").Scan(&before); err != nil {
			t.Fatal(err)
		}
		if err := write(); err != nil {
			t.Fatal(err)
		}
		var flushed bool
		if err := db.QueryRowContext(t.Context(), "SELECT pg_current_wal_flush_lsn() > $1::pg_lsn", before).Scan(&flushed); err != nil {
			t.Fatal(err)
		}
		if !flushed {
			t.Errorf("%s: it is answered and not on disk", what)
		}
	}
	b := sqlstore.New(db, sqlstore.PostgreSQL)
	for range 20 { // repeat, because a background flush may hide a missing one
		var c driver.Claim
		for _, what := range []string{"the first grant", "another grant"} {
			onDisk(what, func() error {
				c = acquire(t, b, mutex(t.Name(), time.Minute))
				return nil
			})
			onDisk("a renewal", func() error {
				_, err := b.Renew(t.Context(), c)
				return err
			})
			if err := b.Release(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := db.ExecContext(t.Context(), "DELETE FROM pawl_lock"); err != nil {
			t.Fatal(err)
		}
	}
	var setting string
	if err := db.QueryRowContext(t.Context(), "SHOW synchronous_commit").Scan(&setting); err != nil || setting != "off" {
		t.Errorf("synchronous_commit is %q afterwards, %v; want the off of before", setting, err)
	}
}
