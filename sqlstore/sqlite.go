package sqlstore

import (
	"context"
	"database/sql"
	"slices"
)

// writeSQLite has the change on disk when it returns, whatever the application has chosen
// for its own writes. Without a journal on disk, a process that is killed damages the file.
func (s *store) writeSQLite(ctx context.Context, conn *sql.Conn, c change) (bool, error) {
	undoSync, err := pragma(ctx, conn, "synchronous", "3") // EXTRA
	if err != nil {
		return false, err
	}
	defer undoSync()
	undoJournal, err := pragma(ctx, conn, "journal_mode", "delete", "truncate", "persist", "wal", "wal2")
	if err != nil {
		return false, err
	}
	defer undoJournal()
	if c.creates {
		s.sweep(ctx, conn)
		return exec(ctx, conn, s.sql.create, c.version, c.day, c.state, c.name, c.before)
	}
	return exec(ctx, conn, s.sql.swap, c.version, c.day, c.state, c.name, c.old, c.before)
}

// withShortWaits calls do with a busy_timeout of a few milliseconds, because no deadline
// ends that wait. The caller tries again.
func withShortWaits(ctx context.Context, conn *sql.Conn, do request) error {
	undo, err := pragma(ctx, conn, "busy_timeout", "20")
	if err != nil {
		return err
	}
	defer undo()
	return do(ctx, conn)
}

// pragma gives a setting the first of the good values, unless it has one of them. The
// application shares the connection, so undo leaves it as it was.
func pragma(ctx context.Context, conn *sql.Conn, name string, good ...string) (undo func(), err error) {
	ctx = context.WithoutCancel(ctx)
	var was string
	if err := conn.QueryRowContext(ctx, "PRAGMA "+name).Scan(&was); err != nil || slices.Contains(good, was) {
		return func() {}, err
	}
	_, err = conn.ExecContext(ctx, "PRAGMA "+name+" = "+good[0])
	return func() {
		if _, err := conn.ExecContext(ctx, "PRAGMA "+name+" = "+was); err != nil {
			discard(conn)
		}
	}, err
}
