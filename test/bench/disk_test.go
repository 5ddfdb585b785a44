package bench_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// These servers flush each write to disk before they respond. Their files are in the temporary
// directory, so TMPDIR selects the disk.

func startEtcdOnDisk(t testing.TB) []string {
	return []string{testserver.StartEtcd(t, testserver.EtcdOptions{Current: true, Args: []string{"--data-dir", t.TempDir()}})[0].Addr}
}

func startZooKeeperOnDisk(t testing.TB) []string { return zooKeeperWith(t, "forceSync=yes") }

func startPostgresOnDisk(t testing.TB) []string { return []string{startFlushingPostgres(t).Addr} }

func startFlushingPostgres(t testing.TB) *testserver.Database {
	server := testserver.StartPostgres(testserver.OnDisk{TB: t})
	db := postgres(t, withTables(t, postgres, sqlstore.PostgreSQL, server.Addr))
	for _, query := range []string{"ALTER SYSTEM SET fsync = on", "SELECT pg_reload_conf()"} {
		if _, err := db.ExecContext(t.Context(), query); err != nil {
			t.Fatal(err)
		}
	}
	return server
}

func startMySQLOnDisk(t testing.TB) []string {
	return withTables(t, mysql, sqlstore.MySQL, testserver.StartMySQL(testserver.OnDisk{TB: t}, "--innodb-flush-log-at-trx-commit=1").Addr)
}

// TestDisk measures the latency of an fsync on that disk. It overwrites an existing file, as the
// servers do with their logs.
func TestDisk(t *testing.T) {
	const page = 4096
	f, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	flush := func(size, at int) time.Duration {
		if _, err := f.WriteAt(make([]byte, size), int64(at)); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	flush(*batch*page, 0)
	times := make([]time.Duration, *batch)
	for i := range times {
		times[i] = flush(page, i*page)
	}
	newReport(t, "Disk").table("An fsync of 4 KiB", "p50", "p99").row(quantile(times, 50), quantile(times, 99))
}
