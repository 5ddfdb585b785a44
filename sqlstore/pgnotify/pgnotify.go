// Package pgnotify is package sqlstore on PostgreSQL, and wakes waiters with NOTIFY. They
// get the lock sooner, and send about one query a second each in place of up to ten.
//
//	db, err := sql.Open("pgx", "postgres://...") // with github.com/jackc/pgx/v5/stdlib
//	...
//	backend := pgnotify.New(db)
//	defer backend.Close() // after the client, and before db
//	client, err := pawl.New(backend, nil)
//
// The table is that of package sqlstore, and so are the guarantees. Clients of both packages
// can share locks.
//
// # Connections
//
// While somebody waits, the backend keeps one connection of db to listen. If it can't
// listen, or loses the connection, waiters look at the table at intervals, as in package
// sqlstore. It tries again every 10 seconds.
//
// Behind PgBouncer nobody can listen, but everything else works. In its transaction mode pgx
// needs one setting, because prepared statements belong to a connection:
//
//	postgres://...?default_query_exec_mode=exec
//
// To have waiters woken there, give the locks a db that leads to PostgreSQL itself.
package pgnotify

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/record"
	"github.com/pawlock/pawl/sqlstore"
)

type backend struct {
	driver.Backend
	listener *listener
}

// New returns a backend that keeps its locks in db, in the table that [sqlstore.Migrate]
// creates. It does no I/O. A nil db panics.
//
// If db is not of pgx, or may have one connection only, nobody is woken, and waiters look at
// intervals.
func New(db *sql.DB) driver.Backend {
	store, traits := sqlstore.Records(db, sqlstore.PostgreSQL)
	_, traits.Punctual = db.Driver().(*stdlib.Driver) // other drivers may wait for an answer that never comes
	l := &listener{db: db}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return &backend{record.New(struct {
		record.Store
		record.SwapLoader
		record.Watcher
	}{store, store.(record.SwapLoader), l}, traits), l}
}

// Close implements driver.Backend. It gives the connection back that listens.
func (b *backend) Close() error {
	b.listener.close()
	return b.Backend.Close()
}
