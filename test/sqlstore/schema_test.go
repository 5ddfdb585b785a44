package sqlstore_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
)

func TestAPoolThatFindsTwoLockTablesIsRefused(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *database{"PostgreSQL": postgres, "MariaDB": mariaDB} {
		on(t, name, start, func(t *testing.T, d *database) {
			db := d.open()
			db.SetMaxOpenConns(1) // so that the next statement selects the tenant for pawl too
			toTenant, back := "SET search_path = tenant", "SET search_path = empty, public"
			if d.dialect == sqlstore.MySQL {
				toTenant, back = "USE "+createDatabase(t, d.open(), ""), "USE "+d.name
			} else {
				run(t, db, "CREATE SCHEMA tenant", "CREATE SCHEMA empty")
			}
			b := d.backend(db)
			held := acquire(t, b, mutex("k", time.Hour))
			records, _ := sqlstore.Records(db, d.dialect)
			_, err := records.Load(t.Context(), "new")
			want(t, "a read", err, nil)

			run(t, db, toTenant)
			want(t, "migrate", sqlstore.Migrate(t.Context(), db, d.dialect), nil)
			version, _, err := records.Swap(t.Context(), "new", "", record.Write{State: []byte("{}"), Until: time.Now().Add(time.Hour), Grants: true})
			if version != "" {
				t.Errorf("a write after a read of another table: got the version %q and %v, want no row", version, err)
			}
			_, err = b.Acquire(t.Context(), mutex(testserver.Unique(), time.Hour))
			want(t, "another table", err, driver.ErrUnsupported)

			run(t, db, back)
			_, err = b.Acquire(t.Context(), mutex(testserver.Unique(), time.Hour))
			want(t, "the first table again", err, driver.ErrUnsupported)
			want(t, "the release of a held lock", b.Release(t.Context(), held), nil)
		})
	}
}
