package open_test

import (
	"errors"
	"io/fs"
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/database"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// Of the servers in the URL, only one accepts writes. The errors must say what the database lacks.
func TestPostgresServers(t *testing.T) {
	t.Parallel()
	replica, primary := testserver.StartPostgres(t).Addr, testserver.StartPostgres(t).Addr
	urls := "postgres://USER@" + replica + ",127.0.0.1:1," + primary + "/postgres?sslmode=disable"
	admin := strings.Replace(urls, "USER", "postgres", 1)
	run := func(addr string, statements ...string) {
		t.Helper()
		target, err := open.Parse("postgres://postgres@" + addr + "/postgres?sslmode=disable")
		if err != nil {
			t.Fatal(err)
		}
		db, _, err := database.Dial(target)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for _, s := range statements {
			if _, err := db.ExecContext(t.Context(), s); err != nil {
				t.Fatalf("%s: %v", s, err)
			}
		}
	}
	run(replica, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
	if err := use(t, admin); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "pawl sql") {
		t.Errorf("no tables: got %v, want ErrUnsupported that names pawl sql", err)
	}
	run(primary, sqlstore.Migration(sqlstore.PostgreSQL), "CREATE ROLE locker LOGIN", "GRANT SELECT ON pawl_lock TO locker")
	if err := use(t, admin); err != nil {
		t.Errorf("a lock on the server that takes writes: %v", err)
	}
	for _, user := range []string{"locker", "nobody"} {
		if err := use(t, strings.Replace(urls, "USER", user, 1)); !errors.Is(err, fs.ErrPermission) || !errors.Is(err, driver.ErrRefused) {
			t.Errorf("the user %s: got %v, want that it has no permission", user, err)
		}
	}
}

func TestSQLiteFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := use(t, "sqlite://"+dir+"/missing/locks.db"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no directory: got %v, want ErrNotExist", err)
	}
	// Several clients create the same file concurrently.
	target, err := open.Parse("sqlite://" + dir + "/locks.db")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			b, err := target.Open()
			if err != nil {
				t.Error(err)
				return
			}
			defer b.Close()
			if _, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}
