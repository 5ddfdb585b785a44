package stores_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestCheckPgxTakesOnlyTransactions(t *testing.T) {
	type parameter = fencesql.PgxTx[pgx.Row, pgconn.CommandTag]
	for value, want := range map[any]bool{new(pgxpool.Tx): true, new(pgxpool.Pool): false, new(pgxpool.Conn): false, new(pgx.Conn): false} {
		if _, got := value.(parameter); got != want {
			t.Errorf("%T is a PgxTx: got %t, want %t", value, got, want)
		}
	}
}

func TestCheckPgxSharesItsMarksWithDatabaseSQL(t *testing.T) {
	server := testserver.SharedPostgres(t)
	pooler := testserver.StartPgBouncer(t, server)
	for _, encoding := range []string{"UTF8", "LATIN1"} {
		name := testserver.Unique()
		execute(t, connect(t, "pgx", "postgres://postgres@"+server.Addr), "CREATE DATABASE "+name+" TEMPLATE template0 ENCODING "+encoding)
		url := func(addr string) string { return "postgres://postgres@" + addr + "/" + name + "?client_encoding=UTF8" }
		db := connect(t, "pgx", url(server.Addr))
		execute(t, db, fencesql.Migration(fencesql.PostgreSQL))
		for mode, addr := range map[string]string{
			"cache_statement": server.Addr, "cache_describe": server.Addr, "describe_exec": server.Addr,
			"exec": pooler.Addr, "simple_protocol": pooler.Addr,
		} {
			t.Run(encoding+"/"+mode, func(t *testing.T) {
				pool, err := pgxpool.New(t.Context(), url(addr)+"&default_query_exec_mode="+mode)
				must(t, err)
				defer pool.Close()
				for _, key := range []string{`a'b\ $1 %25`, "tür", "鍵"} { // LATIN1 lacks the last one
					fenceInTurns(t, pool, fencesql.New(db, fencesql.PostgreSQL), fmt.Sprint(mode, key))
				}
			})
		}
	}
}

func fenceInTurns(t *testing.T, pool *pgxpool.Pool, guard *fencesql.Guard, key string) {
	t.Helper()
	ctx := t.Context()
	native := func(token pawl.Token) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return fencesql.CheckPgx(ctx, tx, key, token) })
	}
	standard := func(token pawl.Token) error {
		return guard.Do(ctx, key, token, func(context.Context) error { return nil })
	}
	for i, step := range []struct {
		check  func(pawl.Token) error
		number uint64
		want   error
	}{
		{native, 0, pawl.ErrInvalid},
		{native, 1 << 63, pawl.ErrInvalid},
		{native, 5, nil},
		{standard, 4, fence.ErrStale},
		{standard, 1 << 52, nil},
		{native, 1<<52 - 1, fence.ErrStale},
		{native, 1 << 52, nil},
	} {
		if err := step.check(pawl.Token{Key: key, Number: step.number}); !errors.Is(err, step.want) {
			t.Errorf("%q, step %d: got %v, want %v", key, i, err, step.want)
		}
	}
}
