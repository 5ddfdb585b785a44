package main

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// expectOf returns a function that runs a command line on the store at url, and checks its exit code and
// its output.
func expectOf(t *testing.T, url string) func(line string, code int, words ...string) {
	return func(line string, code int, words ...string) {
		t.Helper()
		var out, messages strings.Builder
		got := newProgram(&out, &messages).execute(append(strings.Fields(line), "--url", url))
		if code != exitOK {
			out.WriteString(messages.String())
		}
		for _, want := range words {
			if got != code || !strings.Contains(out.String(), want) {
				t.Errorf("%s: got %d and %q, want %d and %q\n%s", line, got, &out, code, want, &messages)
			}
		}
	}
}

func TestATransactionThatKeepsALockIsNamed(t *testing.T) {
	t.Parallel()
	path := testserver.SQLiteFile(t)
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := sqlstore.Migrate(t.Context(), db, sqlstore.SQLite); err != nil {
		t.Fatal(err)
	}
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec("DELETE FROM pawl_lock"); err != nil {
		t.Fatal(err)
	}

	expect := expectOf(t, "sqlite://"+path)
	expect("show k", exitOK, `"k" is blocked: `, "lsof")
	expect("show k --json", exitOK, `"blocked_by":"`, "lsof")
	expect("force-release k --yes --id "+strings.Repeat("0", 32), exitBusy, "nothing was done", "lsof")
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	expect("show k", exitOK, `"k" is free`)
}

func TestWhatOnlyPostgreSQLKnowsIsAConfigurationError(t *testing.T) {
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

	// These errors need a connection: only the server knows that fsync is off, and which parameters are
	// valid settings.
	expectOf(t, url)("acquire k --require durable", exitConfig, "--require durable")
	expectOf(t, url+"&colour=blue")("show k", exitConfig, `parameter "colour"`)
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
