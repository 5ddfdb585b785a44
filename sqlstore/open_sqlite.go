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
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/percent"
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
		Clean:   cleanSQLite,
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

// cleanSQLite drops the parameters with which other clients set up their own connections.
func cleanSQLite(u *storeurl.URL) error {
	path, query, _ := strings.Cut(u.RawPath, "?")
	if !strings.Contains(query, "=") {
		return opening.LocalPath(u)
	}
	if opening.Exists(u.Path) {
		return errors.New("a file has its parameters in its name, and may have locks: write the ? as %3F to go on with that file")
	}
	for item := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(item, "=")
		if item != "mode=rwc" && !slices.Contains(strings.Fields("cache timeout busy_timeout journal journal_mode fk foreign_keys txlock pragma sync synchronous "+
			"check_same_thread pool connection_limit"), strings.TrimPrefix(name, "_")) {
			return fmt.Errorf("its parameter %.40q is not one that sqlite:// takes: leave it out, or write a ? in the name of the file as %%3F", name)
		}
	}
	u.RawPath, u.Path = path, percent.Decode(path)
	return opening.LocalPath(u)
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
	empty, err := emptySQLite(ctx, db, u.Path)
	if err == nil && empty {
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
	return nil, classify(err, err)
}

// emptySQLite reports whether the database has no tables. It does not wait for a transaction
// in a file of several pages, so that an acquire can say that the lock is busy.
func emptySQLite(ctx context.Context, db *sql.DB, path string) (empty bool, err error) {
	const page = 4096
	err = newPool(db, SQLite).use(ctx, func(conn *sql.Conn) error {
		err := conn.QueryRowContext(ctx, "SELECT count(*) = 0 FROM sqlite_schema").Scan(&empty)
		if err != nil && locked(err) {
			if info, failed := os.Stat(path); failed == nil && info.Size() > page {
				return nil
			}
		}
		return err
	})
	return empty, err
}
