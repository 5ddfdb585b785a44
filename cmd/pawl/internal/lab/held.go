//go:build unix

package lab

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/database"
	"github.com/pawlock/pawl/sqlstore"
)

// pausedHeld shows how package sqlstore rejects a late write. The lock and the balance are in the same
// database, and the writing transaction checks that the lock is still held.
func pausedHeld(s *stage) {
	file := filepath.Join(s.directory(), "lab.db")
	store := s.inspectedStore("sqlite", "sqlite://"+file)
	s.report.Servers = append(s.report.Servers, "sqlite: one file that stores both the lock and the balance")
	db, err := openLedger(store.url())
	s.must("open "+file, err)
	s.atEnd(func() { db.Close() })
	_, err = db.ExecContext(s.ctx, fmt.Sprintf("CREATE TABLE account AS SELECT %d AS balance", opening))
	s.must("create the account", err)
	a, b := s.process("A", "held", store.url()), s.client("B", store.backend(), long)
	s.join(&ledger{s, db})

	// A reports a Granted step, and then its successful lease check, which ends this loop. If the check
	// fails, as on a busy machine, A acquires the lock again and reports another Granted step.
	for a.next().Kind == Granted {
		a.goOn()
	}
	a.stop("as in a long garbage collection, or on a suspended machine")
	a.goOn() // A is paused, so it reads this message and continues only after a.wake
	s.until("the lock expires", store.free)
	s.record("sqlite", Note, "frees the lock because its TTL has expired")
	b.acquire()
	read, err := balance(s.ctx, db)
	s.must("B reads the balance", err)
	s.must("B writes", deposit(s.ctx, db, b.lease, read+5))
	s.record("B", Wrote, "reads %d, adds 5, and writes %d in a transaction with sqlstore.Held: committed", read, read+5)
	a.wake()
	a.next()
}

// A ledger is an account that is stored in the same database as the lock.
type ledger struct {
	s  *stage
	db *sql.DB
}

// stand implements lane.
func (l *ledger) stand() ActorState {
	now, err := balance(l.s.ctx, l.db)
	l.s.must("read the balance", err)
	return ActorState{Name: "account", Role: Resource, Value: fmt.Sprint(now)}
}

func openLedger(url string) (*sql.DB, error) {
	target, err := open.Parse(url)
	if err != nil {
		return nil, err
	}
	db, _, err := database.Dial(target)
	return db, err
}

func balance(ctx context.Context, db *sql.DB) (now int, err error) {
	err = db.QueryRowContext(ctx, "SELECT balance FROM account").Scan(&now)
	return now, err
}

// deposit writes sum as the new balance, if the database confirms that lease still holds the lock.
func deposit(ctx context.Context, db *sql.DB, lease sqlstore.Lease, sum int) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := sqlstore.Held(ctx, tx, sqlstore.SQLite, lease); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "UPDATE account SET balance = ?", sum); err != nil {
		return err
	}
	return tx.Commit()
}

// writesWithHeld is the behaviour of a client that keeps its lock in the same database as its data.
func writesWithHeld(p *puppet) error {
	db, err := openLedger(p.url)
	if err != nil {
		return err
	}
	// Allow only one connection. The transaction occupies it, so no renewal can be in flight when the
	// process is paused. A paused renewal would keep the SQLite file locked, and block client B.
	db.SetMaxOpenConns(1)
	client, err := pawl.New(sqlstore.New(db, sqlstore.SQLite), &pawl.Options{TTL: p.ttl(), Label: p.name})
	if err != nil {
		return err
	}
	for {
		lease, err := p.acquire(client)
		if err != nil {
			return err
		}
		read, err := balance(p.ctx, db)
		if err != nil {
			return err
		}
		looks := &lookingLease{Lease: lease, p: p, read: read}
		err = deposit(p.ctx, db, looks, read+10)
		switch {
		case err == nil:
			return p.did(Wrote, 0, "adds 10 and writes %d: committed", read+10)
		case !errors.Is(err, pawl.ErrLost):
			return err
		case looks.good:
			return p.did(Fenced, 0, "resumes inside sqlstore.Held: the database reports that the lock is lost, so %d is not written", read+10)
		}
	}
}

// A lookingLease is a lease that lets the scenario pause the process inside sqlstore.Held. It reports
// a step to the parent process after Held has checked the lease against the clock, and before Held
// queries the database.
type lookingLease struct {
	*pawl.Lease
	p    *puppet
	read int
	good bool
}

// Check implements sqlstore.Lease.
func (l *lookingLease) Check(time.Duration) error {
	if err := l.Lease.Check(l.p.ttl() / 4); err != nil {
		return err
	}
	l.good = true
	return l.p.did(Note, 0, "reads %d, begins a transaction, and checks its lease: it is valid for at least another %v", l.read, l.p.ttl()/4)
}
