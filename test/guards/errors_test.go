package stores_test

import (
	"context"
	"database/sql"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/sqlstore"
)

func TestTheErrorOfATransactionIsNotWrapped(t *testing.T) {
	ctx := t.Context()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "db")+"?_pragma=busy_timeout(60000)")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := sqlstore.Migrate(ctx, db, sqlstore.SQLite); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec(fencesql.Migration(fencesql.SQLite)); err != nil {
		t.Fatal(err)
	}
	backend := sqlstore.New(db, sqlstore.SQLite)
	defer backend.Close()
	client, _ := pawl.New(backend, &pawl.Options{TTL: time.Hour})
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for name, got := range map[string]error{
		"Transact": sqlstore.Transact(ctx, db, sqlstore.SQLite, lease, nil, func(*sql.Tx) error { return fs.ErrNotExist }),
		"guard":    fencesql.New(db, fencesql.SQLite).Do(ctx, "r", lease.Token(), func(context.Context) error { return fs.ErrNotExist }),
	} {
		if got != fs.ErrNotExist {
			t.Errorf("%s: got %#v, want the very error of the write", name, got)
		}
	}
}
