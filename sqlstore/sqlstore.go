// Package sqlstore keeps locks in a table of your database: PostgreSQL, MySQL, MariaDB or
// SQLite. It needs only database/sql, and the driver that you have.
//
//	err := sqlstore.Migrate(ctx, db, sqlstore.PostgreSQL) // once
//	...
//	client, err := pawl.New(sqlstore.New(db, sqlstore.PostgreSQL), nil)
//
// If the data that a lock protects is in the same database, write it with [Transact].
// Then nobody else gets the lock before the commit.
//
// # What it promises
//
// A lock survives a crash of the database. On PostgreSQL this is so even with
// synchronous_commit=off. MySQL and MariaDB keep the default innodb_flush_log_at_trx_commit=1
// for it, and SQLite synchronous=FULL: no client can make up for another setting there.
// `pawl doctor` checks them.
//
// After a failover to a replica that had not seen the lock, two clients may hold it. Send
// no request to a replica that only reads.
//
// Claims expire on the clock of the database server. If that clock is set forward, they end
// early.
//
// Waiters look at the table at intervals: the next in the queue after 1 ms at first, and
// then up to 10 times a second. The others look less often. On PostgreSQL, the module
// pgnotify wakes them.
//
// # Connections
//
// A lock needs a connection for each request, and none in between. A backend uses up to 8
// at a time. If your transactions can use up the pool of db, open another [sql.DB] for the
// locks. Otherwise renewals wait for a connection, and leases are lost.
//
// In SQLite only one transaction writes at a time. So a renewal waits for every other
// write, and a transaction that is longer than the TTL costs the lease. Set a busy_timeout.
package sqlstore

import (
	"context"
	"database/sql"
	"errors"
	"iter"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/blocker"
	"github.com/pawlock/pawl/record"
)

type store struct {
	pool   *pool
	d      Dialect
	sql    statements
	swept  atomic.Int64 // when old rows were last removed, in seconds since 1970
	innoDB atomic.Bool  // the tables of MySQL were seen to have that engine
}

// New returns a backend that keeps its locks in db, in the tables that [Migrate] creates. It
// does no I/O. A nil db and an unknown dialect panic.
func New(db *sql.DB, d Dialect) driver.Backend { return record.New(Records(db, d)) }

// Records returns the parts of the backend that [New] makes, for a package that adds
// something to them.
func Records(db *sql.DB, d Dialect) (record.Store, driver.Traits) {
	if db == nil {
		panic("sqlstore: the database is nil")
	}
	// Without Blocks the goroutines of a client don't hand the lock to each other. The database
	// would not know of it, and a transaction with Held could not keep the next one out.
	return &store{pool: newPool(db), d: d, sql: d.statements()}, driver.Traits{
		Name:      string(d),
		Fencing:   true,
		Durable:   true,
		Fair:      true,
		Counting:  true,
		Downgrade: true,
		MinTTL:    10 * time.Millisecond,
		MaxTTL:    365 * 24 * time.Hour,
	}
}

// Load implements record.Store.
func (s *store) Load(ctx context.Context, key string) (record.Record, error) {
	ctx, cancel := untilDeadline(ctx)
	defer cancel()
	var (
		now     int64
		version sql.NullInt64
		state   []byte
	)
	err := s.pool.use(ctx, func(conn *sql.Conn) error {
		var writes bool
		err := conn.QueryRowContext(ctx, s.sql.load, s.d.text(rowName(key))).Scan(&now, &writes, &version, s.d.into(&state))
		if err == nil && s.d == MySQL {
			// A statement has the time of its start, and may read a row that was written later.
			// That would look like a clock that was set back.
			now, err = mysqlSession(ctx, conn)
		}
		if err == nil && !writes {
			return errReadOnly
		}
		if answer := blocker.Asked(ctx); err == nil && answer != nil {
			*answer = s.blockedBy(ctx, conn, key)
		}
		return err
	})
	if err != nil && !errors.Is(err, errReadOnly) { // if no connection leads to a primary, a replica answers
		return record.Record{}, failed(s.d, "read", key, err)
	}
	r := record.Record{State: state, Now: time.UnixMicro(now)}
	if version.Valid {
		r.Version = strconv.FormatInt(version.Int64, 10)
	}
	return r, nil
}

// Swap implements record.Store. Versions are random, so that a row which was removed and
// created again is never taken for the old one.
func (s *store) Swap(ctx context.Context, key, old string, w record.Write) (string, error) {
	ctx, cancel := untilDeadline(ctx)
	defer cancel()
	c := change{
		key: key, name: rowName(key), state: string(w.State), wakes: w.Wakes,
		creates: old == "", grants: w.Grants,
		version: rand.Int64(), before: math.MaxInt64,
		// An index on the day costs little, because the day changes at most once a day:
		// PostgreSQL updates a row in place if no index changes.
		day: w.Until.Unix() / (24 * 60 * 60),
	}
	c.old, _ = strconv.ParseInt(old, 10, 64) // it is from Load or Swap
	if !w.Before.IsZero() {
		c.before = w.Before.UnixMicro()
	}
	var done bool
	err := s.pool.use(ctx, func(conn *sql.Conn) (err error) {
		done, err = s.write(ctx, conn, c)
		return err
	})
	if err != nil {
		return "", failed(s.d, "write", key, err)
	}
	if !done {
		return "", nil
	}
	return strconv.FormatInt(c.version, 10), nil
}

// A change is a swap in the terms of the table.
type change struct {
	key, name, state, wakes   string
	old, version, day, before int64
	creates, grants           bool
}

// write reports whether it has made the change.
func (s *store) write(ctx context.Context, conn *sql.Conn, c change) (bool, error) {
	if s.d == MySQL {
		return s.writeMySQL(ctx, conn, c)
	}
	name, state := s.d.text(c.name), s.d.text(c.state)
	if c.creates {
		s.sweep(ctx, conn)
		return exec(ctx, conn, s.sql.create, c.version, c.day, state, name, c.before)
	}
	query, args := s.sql.swap, []any{c.version, c.day, state, name, c.old, c.before}
	if c.grants {
		query = s.sql.grant
	}
	if c.wakes != "" && s.sql.wake != "" {
		query, args = query+s.sql.wake, append(args, s.d.text(c.wakes))
	}
	return exec(ctx, conn, query, args...)
}

// sweep removes some rows that nobody has used for a day or two, but not more often than
// once a second. If it fails, the rows stay until the next time.
func (s *store) sweep(ctx context.Context, conn *sql.Conn) {
	now, last := time.Now().Unix(), s.swept.Load()
	if now != last && s.swept.CompareAndSwap(last, now) {
		_, _ = conn.ExecContext(ctx, s.sql.sweep)
	}
}

// List implements record.Store. It reads the table in pages, each with a statement of its
// own.
func (s *store) List(ctx context.Context, prefix string) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		from := shorten(escaper.Replace(prefix))
		for last, query := from, s.sql.listFrom; ; query = s.sql.listAfter {
			var (
				page  []record.Record
				names []string
			)
			err := s.pool.use(ctx, func(conn *sql.Conn) (err error) {
				page, names, err = s.page(ctx, conn, query, last)
				return err
			})
			if err != nil {
				yield(record.Record{}, failed(s.d, "list", prefix, err))
				return
			}
			for i, r := range page {
				if !strings.HasPrefix(names[i], from) || !yield(r, nil) {
					return
				}
				last = names[i]
			}
			if len(page) < pageSize {
				return
			}
		}
	}
}

const pageSize = 500

func (s *store) page(ctx context.Context, conn *sql.Conn, query, from string) (page []record.Record, names []string, err error) {
	if s.d == MySQL { // without autocommit the rows may be from an old snapshot
		if _, err := mysqlSession(ctx, conn); err != nil && !errors.Is(err, errReadOnly) {
			return nil, nil, err
		}
	}
	rows, err := conn.QueryContext(ctx, query, s.d.text(from), pageSize)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var (
			r            record.Record
			name         []byte
			now, version int64
		)
		if err := rows.Scan(s.d.into(&name), &now, &version, s.d.into(&r.State)); err != nil {
			return nil, nil, err
		}
		r.Now, r.Version = time.UnixMicro(now), strconv.FormatInt(version, 10)
		page, names = append(page, r), append(names, string(name))
	}
	return page, names, rows.Err()
}
