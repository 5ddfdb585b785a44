package main

import (
	"context"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/sqlstore"
)

// A lockedAccount is in the same database as its lock.
type lockedAccount struct {
	*postgresAccount
	lease *pawl.Lease
}

// raise does nothing, because this account compares no tokens.
func (a *lockedAccount) raise(context.Context) error { return nil }

func (a *lockedAccount) setGuarded(ctx context.Context, balance int) error {
	tx, err := a.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := sqlstore.Held(ctx, tx, sqlstore.PostgreSQL, unaware{a.lease}); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "UPDATE account SET balance = $1", balance); err != nil {
		return err
	}
	return tx.Commit()
}

// unaware simulates a holder that was stopped right after it checked its lease, so that only the
// database can reject its write. A real program passes the lease itself.
type unaware struct{ *pawl.Lease }

func (unaware) Check(time.Duration) error { return nil }
