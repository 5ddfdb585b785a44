package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// SQLiteOpener returns the opener of sqlite:///file. The program must import modernc.org/sqlite.
func SQLiteOpener() storeurl.Opener {
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{
			{Name: "sqlite", Local: true, Form: "sqlite:///file",
				Help: "an SQLite database of this machine"},
		},
		Aliases: map[string]string{"sqlite3": "sqlite"},
		Rewrite: opening.WithoutDriver,
		Clean: func(u *storeurl.URL) error {
			if _, query, _ := strings.Cut(u.RawPath, "?"); strings.Contains(query, "=") {
				return errors.New("sqlite:// takes no parameters: leave them out, or write a ? in the name of the file as %3F")
			}
			return opening.LocalPath(u)
		},
		Connect: opening.Connect(dialSQLite),
		Open: func(u *storeurl.URL) (driver.Backend, error) {
			db, err := dialSQLite(u)
			if err != nil {
				return nil, err
			}
			return opening.Own(New(db, SQLite), db), nil
		},
	}
}

// dialSQLite returns the database of u. The caller closes it.
//
// It creates the tables if the database has none at all. So two processes can begin a
// new file at once.
func dialSQLite(u *storeurl.URL) (*sql.DB, error) {
	dsn := url.URL{Scheme: "file", Path: u.Path, RawQuery: "_pragma=busy_timeout(10000)"}
	db, err := sql.Open("sqlite", dsn.String())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var tables int
	err = db.QueryRowContext(ctx, "SELECT count(*) FROM sqlite_schema").Scan(&tables)
	if err == nil && tables == 0 {
		// The mode stays with the file, so only a new one gets it. This fails if another
		// process is doing the same, and locks are right in any mode.
		_, _ = db.ExecContext(ctx, "PRAGMA journal_mode = wal")
		err = Migrate(ctx, db, SQLite)
	}
	if err == nil {
		return db, nil
	}
	db.Close()
	if _, missing := os.Stat(filepath.Dir(u.Path)); missing != nil {
		return nil, missing
	}
	if text := err.Error(); strings.Contains(text, "unable to open") || strings.Contains(text, "readonly") {
		return nil, fmt.Errorf("%w: SQLite must write to the file and to its directory: %w", fs.ErrPermission, err)
	}
	return nil, err
}
