package clients

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
)

const whereAReadGoes = "SELECT CASE WHEN pg_is_in_recovery() THEN 'standby' ELSE 'primary' END"

// psycopg sends a statement without parameters in the simple protocol, and asyncpg in the extended one.
const pythonReaders = `import asyncio, sys, asyncpg, pawlock, psycopg_pool
lock, (url, read) = pawlock.MemoryClient().mutex("python", ttl=600), sys.argv[1:]
with psycopg_pool.ConnectionPool(url, min_size=1, open=True) as pool, lock.transaction(pool) as db:
    print(db.execute(read).fetchone()[0])
unbatched = pawlock.MemoryClient().mutex("Müller", ttl=600)  # Its canary is set before any write.
with psycopg_pool.ConnectionPool(url, min_size=1, open=True) as pool, unbatched.transaction(pool) as db:
    print(db.execute(read).fetchone()[0])
async def main():
    async with asyncpg.create_pool(url, min_size=1) as pool, lock.transaction(pool) as db:
        print(await db.fetchval(read))
asyncio.run(main())`

// A standby may lack the previous holder's write. Pgpool stops using it in a transaction that has written,
// so it must recognize the fence as a write.
func TestTheWorkReadsFromThePrimaryBehindPgpool(t *testing.T) {
	t.Parallel()
	open := func(addr string) (*sql.DB, string) {
		source := "postgres://postgres@" + addr + "/postgres"
		db, err := sql.Open("pgx", source)
		must(t, err)
		t.Cleanup(func() { db.Close() })
		return db, source
	}
	primary := testserver.StartPostgres(t)
	admin, _ := open(primary.Addr)
	_, err := admin.Exec(fencesql.Migration(fencesql.PostgreSQL))
	must(t, err)
	pgpool := testserver.StartPgpool(t, primary, testserver.StartStandby(t, primary))
	early, _ := open(pgpool.Addr)
	early.SetMaxIdleConns(0) // a session from before that point keeps using the standby

	var got string
	polltest.Until(t, "Pgpool has found the primary", func() bool {
		return early.QueryRow("/*NO LOAD BALANCE*/ "+whereAReadGoes).Scan(&got) == nil && got == "primary"
	})
	db, source := open(pgpool.Addr)
	if err := db.QueryRow(whereAReadGoes).Scan(&got); got != "standby" {
		t.Fatalf("without a fence: got %q and %v, want the standby", got, err)
	}

	client, err := library.New(memory.New(nil), &library.Options{TTL: time.Hour})
	must(t, err)
	defer client.Close()
	for range 2 { // the second call has prepared statements
		err = fencesql.New(db, fencesql.PostgreSQL).Transact(t.Context(), client.Mutex("go"), func(ctx context.Context, tx *sql.Tx) error {
			return tx.QueryRowContext(ctx, whereAReadGoes+" AS fenced").Scan(&got)
		})
		if err != nil || got != "primary" {
			t.Errorf("Go: got %q and %v, want the primary", got, err)
		}
	}

	if got := output(t, python(t, "python-transactions", "-c", pythonReaders, source, whereAReadGoes)); strings.Count(got, "primary\n") != 3 {
		t.Errorf("Python: got %q, want the primary three times", got)
	}
}
