package stores_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
)

// Check in a transaction that GORM has begun, and CheckPgx, share their marks with a Guard.
func TestTransactionsOfGORMAndPgxAreFenced(t *testing.T) {
	const key = "a'b ? $1 %25 ü\x00"
	errRollback := errors.New("roll back")
	for name, transact := range map[string]transactor{"GORM": inGORM(false), "GORM with PrepareStmt": inGORM(true), "pgx": inPgx} {
		t.Run(name, func(t *testing.T) {
			db := emptyPostgres(t)
			if _, err := db.ExecContext(t.Context(), fencesql.Migration(fencesql.PostgreSQL)); err != nil {
				t.Fatal(err)
			}
			for i, step := range []struct {
				transact  transactor
				number    uint64
				shared    bool
				end, want error
			}{
				{transact, 9, false, errRollback, errRollback},
				{transact, 2, false, nil, nil},
				{inGuard, 1, false, nil, fence.ErrStale},
				{inGuard, 3, false, nil, nil},
				{transact, 2, false, nil, fence.ErrStale},
				{transact, 5, true, nil, nil},
				{transact, 4, true, nil, nil},
				{transact, 4, false, nil, fence.ErrStale},
			} {
				token := pawl.Token{Key: key, Number: step.number, Shared: step.shared}
				if err := step.transact(t.Context(), db, token, step.end); !errors.Is(err, step.want) {
					t.Fatalf("step %d: got %v, want %v", i, err, step.want)
				}
			}
			err := transact(t.Context(), db, pawl.Token{Key: "other", Number: 9}, nil)
			if _, ok := errors.AsType[*fence.OtherLockError](err); !ok {
				t.Errorf("with another lock: got %v, want an OtherLockError", err)
			}
		})
	}
}

func TestPgxFencesUnrelatedKeysAtSerializable(t *testing.T) {
	db, ctx := emptyPostgres(t), t.Context()
	// After ANALYZE, a query scans all of the small table.
	if _, err := db.ExecContext(ctx, fencesql.Migration(fencesql.PostgreSQL)+"INSERT INTO pawl_fence VALUES ('c', 'c', 1, 0); ANALYZE pawl_fence"); err != nil {
		t.Fatal(err)
	}
	transact := func(key string, beforeCommit func() error) error {
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		return conn.Raw(func(raw any) error {
			return pgx.BeginTxFunc(ctx, raw.(*stdlib.Conn).Conn(), pgx.TxOptions{IsoLevel: pgx.Serializable}, func(tx pgx.Tx) error {
				return cmp.Or(fencesql.CheckPgx(ctx, tx, key, pawl.Token{Key: key, Number: 1}), beforeCommit())
			})
		})
	}
	if err := transact("a", func() error { return transact("b", func() error { return nil }) }); err != nil {
		t.Errorf("got %v, want both transactions to commit", err)
	}
}

// A transactor checks token in a transaction, which it commits if end is nil.
type transactor func(ctx context.Context, db *sql.DB, token pawl.Token, end error) error

func inGuard(ctx context.Context, db *sql.DB, token pawl.Token, end error) error {
	return fencesql.New(db, fencesql.PostgreSQL).Do(ctx, "invoice/42", token, func(context.Context) error { return end })
}

func inGORM(prepare bool) transactor {
	return func(ctx context.Context, db *sql.DB, token pawl.Token, end error) error {
		orm, err := gorm.Open(gormpostgres.New(gormpostgres.Config{Conn: db}), &gorm.Config{PrepareStmt: prepare})
		if err != nil {
			return err
		}
		return orm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			return cmp.Or(fenceGORM(tx, "invoice/42", token), end)
		})
	}
}

func inPgx(ctx context.Context, db *sql.DB, token pawl.Token, end error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Raw(func(raw any) error {
		return pgx.BeginFunc(ctx, raw.(*stdlib.Conn).Conn(), func(tx pgx.Tx) error {
			return cmp.Or(fencesql.CheckPgx(ctx, tx, "invoice/42", token), end)
		})
	})
}

func fenceGORM(tx *gorm.DB, resource string, token pawl.Token) error {
	conn := tx.Statement.ConnPool
	if prepared, ok := conn.(*gorm.PreparedStmtTX); ok {
		conn = prepared.Tx
	}
	sqlTx, ok := conn.(*sql.Tx)
	if !ok {
		return gorm.ErrInvalidTransaction
	}
	return fencesql.Check(tx.Statement.Context, sqlTx, fencesql.PostgreSQL, resource, token)
}
