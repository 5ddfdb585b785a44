package main

import (
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

func TestATransactionThatKeepsALockIsNamed(t *testing.T) {
	t.Parallel()
	url := "postgres://postgres@" + testserver.SharedPostgres(t).Addr + "/" + newPostgres(t) + "?sslmode=disable&connect_timeout=60"
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := sqlstore.Migrate(t.Context(), db, sqlstore.PostgreSQL); err != nil {
		t.Fatal(err)
	}
	client, err := pawl.New(sqlstore.New(db, sqlstore.PostgreSQL), &pawl.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	expect := func(line string, code int, words ...string) {
		t.Helper()
		var out, messages strings.Builder
		got := (&program{out: &out, err: &messages}).execute(append(strings.Fields(line), "--url", url))
		if code != exitOK {
			out.WriteString(messages.String())
		}
		for _, want := range words {
			if got != code || !strings.Contains(out.String(), want) {
				t.Errorf("%s: got %d and %q, want %d and %q\n%s", line, got, &out, code, want, &messages)
			}
		}
	}
	for format, want := range map[string]string{"": `"k" is blocked: `, " --json": `"blocked_by":"`} {
		lease, err := client.Mutex("k").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tx.Exec("SELECT FROM pawl_lock FOR KEY SHARE"); err != nil {
			t.Fatal(err)
		}
		force := "force-release k --yes --id " + lease.ID() + format
		expect(force, exitOK, want, "pg_terminate_backend")
		expect("show k"+format, exitOK, want, "pg_terminate_backend")
		expect(force, exitBusy, "nothing was done", "pg_terminate_backend")
		if err := tx.Rollback(); err != nil {
			t.Fatal(err)
		}
		expect("show k", exitOK, `"k" is free`)
		_ = lease.Release(t.Context()) // fails, because the lock was force-released
	}

	// These errors need a connection: only the server knows that fsync is off, and which parameters are
	// valid settings.
	expect("acquire k --require durable", exitConfig, "--require durable")
	url += "&colour=blue"
	expect("show k", exitConfig, `parameter "colour"`)
}

func TestShowTakesAnyLimit(t *testing.T) {
	t.Parallel()
	_, redisURL := startRedis(t)
	for _, url := range []string{redisURL, fileURL(t), "sqlite://" + t.TempDir() + "/db"} {
		ask(t, url, "acquire", "k", "--shared", "--ttl", "1h")
		if code, _ := ask(t, url, "show", "-q", "k", "--limit", "9223372036854775807"); code != exitOK {
			t.Errorf("%s: got exit code %d, want a held lock", url, code)
		}
	}
}
