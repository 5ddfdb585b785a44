package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/fence/fencesql"
)

// wantPrinted fails unless cmd prints the page's text block that starts with begin.
func wantPrinted(t *testing.T, cmd *exec.Cmd, page, begin string) {
	t.Helper()
	if got, want := output(t, cmd), blocks(t, page, "text", begin)[0]; got != want {
		t.Errorf("got:\n%swant what the page shows:\n%s", got, want)
	}
}

// inNodeWithMemory runs code with a MemoryClient as client, and a require for the SQL libraries.
func inNodeWithMemory(t *testing.T, code string) *exec.Cmd {
	return newest(t, nodeModule(t, fmt.Sprintf(`import { createRequire } from "node:module";
		import { MemoryClient } from "pawlock";
		const client = new MemoryClient(), require = createRequire(%q);
		%s
		process.exit();`, npmPackage(t, "clients-orms", ""), code)))
}

func TestTheRunsOfTheRecipes(t *testing.T) {
	t.Parallel()
	const page = "guides/recipes.md"
	t.Run("charge", func(t *testing.T) {
		db, source := onPostgres(t)
		_, err := db.Exec(recipes(t, "sql", "CREATE TABLE charge"))
		must(t, err)
		const setUp = "import pawlock, psycopg_pool, sys\nclient, pool = pawlock.MemoryClient(), psycopg_pool.ConnectionPool(sys.argv[1], open=True)\n"
		code := setUp + recipes(t, "python", "def charge_once", "class Provider") + "pool.close()"
		wantPrinted(t, python(t, "python-transactions", "-c", code, source), page, "charging")
	})

	t.Run("checkout", func(t *testing.T) {
		db, source := onPostgres(t)
		_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + recipes(t, "sql", "CREATE TABLE seat") + "INSERT INTO seat (id) VALUES (1), (2), (3)")
		must(t, err)
		pool := fmt.Sprintf("const pool = new (require('pg').Pool)({ connectionString: %q });\n", source)
		code := change(t, recipes(t, "js", "import { randomUUID }", "const charge"), "30_000", "600_000", "10_000", "600_000")
		wantPrinted(t, inNodeWithMemory(t, pool+code), page, "a seat")
	})

	t.Run("queued run", func(t *testing.T) {
		l := newLesson(t, page, "TMPDIR="+t.TempDir())
		must(t, os.WriteFile(filepath.Join(l.dir, "trigger.sh"), []byte(recipes(t, "sh", "#!")), 0o600))
		// The first sync lasts until all changes have arrived, and each change until it runs, waits or has left.
		const arrival = `case $n in
			1) until grep -q sync "$SCREEN"; do command sleep 0.05; done;;
			2) until pawl show sync/next | grep -q "is held"; do command sleep 0.05; done;;
			*) wait $!;;
			esac; done; touch finish`
		l.follow("trigger.sh", "sleep 5", "until [ -e finish ]; do sleep 0.05; done", "sleep 1; done", arrival)
	})

	t.Run("cache", func(t *testing.T) {
		const cache = "const cache = { async get() { return this.value; }, async computeAndStore(key) { console.log('computing', key); return this.value = 1; } };\n"
		wantPrinted(t, inNodeWithMemory(t, cache+recipes(t, "js", "const flights", "const values")), page, "computing")
	})

	t.Run("cap", func(t *testing.T) {
		// No report finishes before four callers are rejected.
		const report = `const rejections = Promise.withResolvers(), writeReport = () => rejections.promise;
			let rejected = 0;
			const counted = (work) => capped(work).catch((error) => { if (++rejected === 4) rejections.resolve(); throw error; });
			`
		code := change(t, recipes(t, "js", "function capped", "const calls"), "capped(writeReport)", "counted(writeReport)")
		wantPrinted(t, inNodeWithMemory(t, report+code), page, "11 reports")
	})
}

func TestTheRunsOfFencingSQL(t *testing.T) {
	t.Parallel()
	const page = "guides/fencing-sql.md"
	t.Run("stale object", func(t *testing.T) {
		db, source := onPostgres(t)
		_, err := db.Exec(fencesql.Migration(fencesql.PostgreSQL) + "CREATE TABLE account AS SELECT 1 AS id, 100 AS balance")
		must(t, err)
		setUp := fmt.Sprintf(`const { DataSource, EntitySchema } = require("typeorm"), locks = client;
			const Account = new EntitySchema({ name: "account", columns: { id: { type: "int", primary: true }, balance: { type: "int" } } });
			const dataSource = await new DataSource({ type: "postgres", url: %q, entities: [Account] }).initialize();`, source)
		deposit := change(t, blocks(t, page, "js", "function deposit")[0], "20_000", "600_000", "30_000", "600_000")
		wantPrinted(t, inNodeWithMemory(t, setUp+deposit+blocks(t, page, "js", "const early")[0]), page, "{ id")
	})

	t.Run("late writer", func(t *testing.T) {
		// A long TTL keeps A from noticing the loss at a renewal.
		code := change(t, blocks(t, page, "python", "import sqlite3")[0], `"mem://"`, `"mem://", ttl=3600`)
		got, err := python(t, "python-oldest", "-c", code).Output()
		if want := blocks(t, page, "text", "A is")[0]; string(got) != want || err != nil {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	})
}
