package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A runner runs one statement in a transaction, and returns the first column of its row, if any.
type runner func(query string) (string, error)

// A postgresCall is Transact on one of the two drivers.
type postgresCall func(ctx context.Context, lock *pawl.Lock, work func(context.Context, runner) error) error

// A postgresRig is an empty database with the tables pawl_fence and entry.
type postgresRig struct {
	admin    *sql.DB
	transact postgresCall
	outside  runner // runs on the one connection of transact's pool
}

// eachPostgresDriver runs test with database/sql and with native pgx, directly and behind PgBouncer.
func eachPostgresDriver(t *testing.T, test func(*testing.T, postgresRig)) {
	server := testserver.SharedPostgres(t)
	routes := map[string]string{"direct": server.Addr, "PgBouncer": testserver.StartPgBouncer(t, server).Addr}
	for route, addr := range routes {
		for name, open := range map[string]func(*testing.T, string) (postgresCall, runner){"sql": openStandard, "pgx": openNative} {
			t.Run(name+"/"+route, func(t *testing.T) {
				rig := postgresRig{admin: emptyPostgres(t)}
				execute(t, rig.admin, fencesql.Migration(fencesql.PostgreSQL))
				execute(t, rig.admin, "CREATE TABLE entry (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
				var database string
				must(t, rig.admin.QueryRow("SELECT current_database()").Scan(&database))
				rig.transact, rig.outside = open(t, "postgres://postgres@"+addr+"/"+database+"?sslmode=disable&default_query_exec_mode=exec")
				test(t, rig)
			})
		}
	}
}

func firstColumn(row interface{ Scan(...any) error }) (value string, err error) {
	if err = row.Scan(&value); errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return value, err
}

func openStandard(t *testing.T, url string) (postgresCall, runner) {
	db := connect(t, "pgx", url)
	db.SetMaxOpenConns(1)
	guard := fencesql.New(db, fencesql.PostgreSQL)
	call := func(ctx context.Context, lock *pawl.Lock, work func(context.Context, runner) error) error {
		return guard.Transact(ctx, lock, func(ctx context.Context, tx *sql.Tx) error {
			return work(ctx, func(query string) (string, error) { return firstColumn(tx.QueryRowContext(ctx, query)) })
		})
	}
	return call, func(query string) (string, error) { return firstColumn(db.QueryRow(query)) }
}

func openNative(t *testing.T, url string) (postgresCall, runner) {
	pool, err := pgxpool.New(t.Context(), url+"&pool_max_conns=1")
	must(t, err)
	t.Cleanup(pool.Close)
	guard := fencesql.NewPgx(pool)
	call := func(ctx context.Context, lock *pawl.Lock, work func(context.Context, runner) error) error {
		return guard.Transact(ctx, lock, func(ctx context.Context, tx pgx.Tx) error {
			return work(ctx, func(query string) (string, error) { return firstColumn(tx.QueryRow(ctx, query)) })
		})
	}
	return call, func(query string) (string, error) { return firstColumn(pool.QueryRow(t.Context(), query)) }
}

func (r postgresRig) count(t *testing.T, from string) (n int) {
	t.Helper()
	must(t, r.admin.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func insert(_ context.Context, run runner) error {
	_, err := run("INSERT INTO entry VALUES (1) RETURNING n::text")
	return err
}

func TestNewPgxTakesNoTransaction(t *testing.T) {
	for value, want := range map[any]bool{new(pgxpool.Pool): true, new(pgx.Conn): true, new(pgxpool.Tx): false} {
		if _, got := value.(fencesql.PgxPool[pgx.Tx]); got != want {
			t.Errorf("%T is a PgxPool: got %t, want %t", value, got, want)
		}
	}
}

func TestNothingInterruptsACommit(t *testing.T) {
	eachPostgresDriver(t, func(t *testing.T, rig postgresRig) {
		for _, fault := range []string{"loss", "hang-up", "close"} {
			// The commit checks that n is unique, and so waits for this rival.
			rival, err := rig.admin.Begin()
			must(t, err)
			_, err = rival.Exec("INSERT INTO entry VALUES (1)")
			must(t, err)

			client := memoryClient(t).With(pawl.Options{RenewEvery: 20 * time.Millisecond})
			ctx, hangUp := context.WithCancel(t.Context())
			defer hangUp()
			workCtx, result := make(chan context.Context, 1), make(chan error)
			go func() {
				result <- rig.transact(ctx, client.Mutex(fault), func(ctx context.Context, run runner) error {
					workCtx <- ctx
					return insert(ctx, run)
				})
			}()
			polltest.Until(t, "the commit waits", func() bool {
				return rig.count(t, "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'") == 1
			})

			switch fault {
			case "loss":
				forceRelease(t, client, fault)
			case "hang-up":
				hangUp()
			case "close":
				go client.Close()
			}
			<-(<-workCtx).Done()
			time.Sleep(100 * time.Millisecond) // a commit that is wrongly cancelled fails meanwhile
			must(t, rival.Rollback())

			if err, rows := <-result, rig.count(t, "entry"); err != nil || rows != 1 {
				t.Errorf("%s: got %v and %d rows, want success and 1", fault, err, rows)
			}
			execute(t, rig.admin, "DELETE FROM entry")
		}
	})
}

func TestACommitThatPostgresRefusesReturnsTheDriversError(t *testing.T) {
	eachPostgresDriver(t, func(t *testing.T, rig postgresRig) {
		lock := memoryClient(t).Mutex("k")
		err := rig.transact(t.Context(), lock, func(ctx context.Context, run runner) error {
			return errors.Join(insert(ctx, run), insert(ctx, run))
		})
		if refusal, ok := err.(*pgconn.PgError); !ok || refusal.Code != "23505" {
			t.Errorf("after a deferred violation: got %#v, want the driver's error", err)
		}

		err = rig.transact(t.Context(), lock, func(ctx context.Context, run runner) error {
			defer run("SELECT (1/0)::text") // the work ignores this error
			return insert(ctx, run)
		})
		if refusal, ok := err.(*pgconn.PgError); !ok || refusal.Code != "25P02" {
			t.Errorf("after a caught error: got %#v, want the driver's error", err)
		}

		err = rig.transact(t.Context(), lock, func(ctx context.Context, run runner) error {
			defer run("ROLLBACK")
			return insert(ctx, run)
		})
		if err == nil || !strings.Contains(err.Error(), "ended inside the work") {
			t.Errorf("after a rollback in the work: got %v, want an error that says so", err)
		}
		if rows := rig.count(t, "entry"); rows != 0 {
			t.Errorf("got %d rows, want none", rows)
		}
	})
}

func TestOnlyASerializationFailureOfTheCommitAllowsARetry(t *testing.T) {
	eachPostgresDriver(t, func(t *testing.T, rig postgresRig) {
		execute(t, rig.admin, "CREATE FUNCTION refuse(code text) RETURNS int LANGUAGE plpgsql AS 'BEGIN RAISE USING ERRCODE = code; END'")
		for code, wantRetry := range map[string]bool{"40001": true, "23505": false} {
			job := memoryClient(t).Once("job", 24*time.Hour)
			err := rig.transact(t.Context(), job.Lock(), func(_ context.Context, run runner) error {
				_, err := run("DECLARE late CURSOR WITH HOLD FOR SELECT refuse('" + code + "')") // the commit evaluates it
				return err
			})
			if refusal, ok := err.(*pgconn.PgError); !ok || refusal.Code != code {
				t.Errorf("got %#v, want the driver's error %s", err, code)
			}
			if ran, err := job.Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); ran != wantRetry || err != nil {
				t.Errorf("after %s: got %t and %v for the retry, want %t", code, ran, err, wantRetry)
			}
		}
	})
}

func TestAnInterruptedTransactionOnPostgresCommitsNothing(t *testing.T) {
	eachPostgresDriver(t, func(t *testing.T, rig postgresRig) {
		client := memoryClient(t).With(pawl.Options{RenewEvery: 20 * time.Millisecond})
		err := rig.transact(t.Context(), client.Mutex("k"), func(ctx context.Context, run runner) error {
			defer lose(ctx, t, client, "k")
			return insert(ctx, run)
		})
		if !errors.Is(err, pawl.ErrLost) {
			t.Errorf("after a loss: got %v, want ErrLost", err)
		}

		execute(t, rig.admin, "INSERT INTO pawl_fence VALUES ('k', 'k', 1::bigint << 52, 0)")
		if err := rig.transact(t.Context(), client.Mutex("k"), insert); !errors.Is(err, fence.ErrStale) {
			t.Errorf("with a stale token: got %v, want ErrStale", err)
		}
		if rows := rig.count(t, "entry"); rows != 0 {
			t.Errorf("got %d rows, want none", rows)
		}
	})
}

func TestTransactLimitsOnlyItsOwnTransaction(t *testing.T) {
	const settings = `SELECT string_agg(current_setting(name), ' ' ORDER BY n) FROM unnest(ARRAY['tcp_keepalives_idle',
'tcp_keepalives_interval', 'tcp_keepalives_count', 'idle_in_transaction_session_timeout', 'lock_timeout',
'tcp_user_timeout']) WITH ORDINALITY AS s (name, n)`
	eachPostgresDriver(t, func(t *testing.T, rig postgresRig) {
		_, err := rig.outside(`SELECT set_config('tcp_keepalives_idle', '100', false) || set_config('tcp_keepalives_interval', '50', false)
|| set_config('tcp_keepalives_count', '9', false) || set_config('lock_timeout', '2min', false)`)
		must(t, err)

		for _, c := range []struct {
			name    string
			options pawl.Options
			want    string
		}{
			{"a short TTL counts as 30 s", pawl.Options{TTL: 20 * time.Second}, "15 5 3 0 2min 0"},
			{"a long TTL allows a long silence", pawl.Options{TTL: time.Minute}, "30 10 3 0 2min 0"},
			{"stricter settings stay", pawl.Options{MaxHold: time.Hour}, "100 50 3 3600001ms 2min 3600001"},
			{"MaxHold ends the transaction", pawl.Options{MaxHold: time.Minute}, "100 50 3 60001ms 60001ms 60001"},
			{"a longer MaxHold does not delay the keepalives", pawl.Options{TTL: time.Minute, MaxHold: time.Hour}, "30 10 3 3600001ms 2min 0"},
			{"MaxHold is beyond PostgreSQL's limit", pawl.Options{MaxHold: 1000 * time.Hour}, "100 50 3 0 2min 0"},
		} {
			var got string
			must(t, rig.transact(t.Context(), memoryClient(t).With(c.options).Mutex(c.name), func(_ context.Context, run runner) (err error) {
				got, err = run(settings)
				return err
			}))
			if got != c.want {
				t.Errorf("%s: got %q, want %q", c.name, got, c.want)
			}
		}
		if got, err := rig.outside(settings); err != nil || got != "100 50 9 0 2min 0" {
			t.Errorf("afterwards: got %q and %v, want the session's own settings", got, err)
		}
	})
}

// statementCounter counts the statements that pgx sends.
type statementCounter struct{ sent int }

func (c *statementCounter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	c.sent++
	return ctx
}

func (*statementCounter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// fencedWrites returns Transact and the same write with Guard.Do, on one counted connection.
func fencedWrites(tb testing.TB, client *pawl.Client) (map[string]func() error, *statementCounter) {
	config, err := pgx.ParseConfig("postgres://postgres@" + testserver.StartPostgres(tb).Addr + "/postgres?sslmode=disable")
	if err != nil {
		tb.Fatal(err)
	}
	counter := new(statementCounter)
	config.Tracer = counter
	db := stdlib.OpenDB(*config)
	tb.Cleanup(func() { db.Close() })
	if _, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + "CREATE TABLE entry AS SELECT 0 AS n"); err != nil {
		tb.Fatal(err)
	}

	guard, lock := fencesql.New(db, fencesql.PostgreSQL), client.Mutex("k")
	write := func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE entry SET n = n + 1")
		return err
	}
	return map[string]func() error{
		"Transact": func() error { return guard.Transact(tb.Context(), lock, write) },
		"Do": func() error {
			return lock.Do(tb.Context(), func(ctx context.Context, _ *pawl.Lease) error {
				return fence.Do(ctx, guard, "k", func(ctx context.Context) error {
					tx, _ := fencesql.TxFromContext(ctx)
					return write(ctx, tx)
				})
			})
		},
	}, counter
}

func TestTransactCostsOneStatementMoreThanTheFenceAlone(t *testing.T) {
	writes, counter := fencedWrites(t, memoryClient(t).With(pawl.Options{MaxHold: time.Hour}))
	for name, want := range map[string]int{"Do": 4, "Transact": 5} {
		counter.sent = 0
		must(t, writes[name]())
		if counter.sent != want {
			t.Errorf("%s: got %d statements, want %d", name, counter.sent, want)
		}
	}
}

func BenchmarkFencedWrite(b *testing.B) {
	writes, counter := fencedWrites(b, memoryClient(b))
	for _, name := range []string{"Do", "Transact"} {
		b.Run(name, func(b *testing.B) {
			counter.sent = 0
			for b.Loop() {
				must(b, writes[name]())
			}
			b.ReportMetric(float64(counter.sent)/float64(b.N), "statements/op")
		})
	}
}
