package sqlstore_test

import (
	"context"
	"database/sql"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/sqlstore"
)

// The worker may be paused at any point, for any time. If another worker has got the lock
// meanwhile, Held returns an error, and nothing is committed.
func ExampleHeld() {
	update := func(ctx context.Context, client *pawl.Client, db *sql.DB) error { // client keeps its locks in the database of db
		lease, err := client.Mutex("invoice/42").Acquire(ctx)
		if err != nil {
			return err
		}
		defer lease.Release(ctx) // ignore its error: after Held, a commit is valid even if the lock was lost
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := sqlstore.Held(ctx, tx, sqlstore.PostgreSQL, lease); err != nil {
			return err // the lock was lost: nothing is written
		}
		if _, err := tx.ExecContext(ctx, "UPDATE invoice SET paid = true WHERE id = 42"); err != nil {
			return err
		}
		return tx.Commit()
	}
	_ = update
}

func ExampleTransact() {
	update := func(ctx context.Context, db *sql.DB, lease *pawl.Lease) error {
		return sqlstore.Transact(ctx, db, sqlstore.PostgreSQL, lease, nil, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE invoice SET paid = true WHERE id = 42")
			return err
		})
	}
	_ = update
}
