package clients

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The trigger counts the writes, because the sample's own write is idempotent.
const twentyPayers = `
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import Redis from "ioredis";
import { Client, fenceTable, LockHeldError, MemoryClient } from "pawlock";

for (const locks of [new Client(new Redis(%q, { lazyConnect: true })), new MemoryClient()]) {
  for (const invoices of [20, 1]) {
    const db = new DatabaseSync(":memory:");
    db.exec(fenceTable("sqlite"));
    db.exec("CREATE TABLE invoice (id, paid); CREATE TABLE writes (id)");
    db.exec("CREATE TRIGGER count AFTER UPDATE ON invoice BEGIN INSERT INTO writes VALUES (new.id); END");
    for (let id = 0; id < invoices; id++) db.prepare("INSERT INTO invoice VALUES (?, 0)").run(id);

    const calls = await Promise.allSettled(Array.from({ length: 20 }, (_, i) => update(locks, db, i %% invoices)));
    const errors = calls.flatMap(({ reason }) => reason ?? []);
    assert.deepEqual(errors.filter((error) => invoices > 1 || !(error instanceof LockHeldError)), []);
    assert.equal(db.prepare("SELECT sum(paid) AS n FROM invoice").get().n, invoices);
    assert.equal(db.prepare("SELECT count(*) AS n FROM writes").get().n, 20 - errors.length);
  }
}`

func TestTheFencingSampleForNodeBearsTwentyCallers(t *testing.T) {
	t.Parallel()
	sample := blocks(t, "start/node.md", "js", "// billing.mjs")[0]
	output(t, newest(t, besideIORedis(t, sample+fmt.Sprintf(twentyPayers, startOnRedis(t)))))
}

// The lock is lost immediately after the commit.
const payerThatLosesItsLock = `
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { DatabaseSync } from "node:sqlite";
import { Client, fenceTable } from "pawlock";

const url = %q, db = new DatabaseSync(":memory:"), exec = db.exec.bind(db);
exec(fenceTable("sqlite") + "; CREATE TABLE invoice AS SELECT 42 AS id, 0 AS paid");
let deleted;
db.exec = (sql) => {
  exec(sql);
  if (sql === "COMMIT") deleted = Number(execFileSync("redis-cli", ["-u", url, "DEL", "lock:invoice/42"]));
};
await update(new Client(url), db, 42);
assert.deepEqual([deleted, db.prepare("SELECT paid FROM invoice").get().paid], [1, 1]);`

func TestTheFencingSampleForNodeReportsItsCommit(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "redis", "redis-cli")
	sample := blocks(t, "start/node.md", "js", "// billing.mjs")[0]
	output(t, newest(t, nodeModule(t, sample+fmt.Sprintf(payerThatLosesItsLock, startOnRedis(t)))))
}

// Each caller is a copy of the sample, with its own client. Its update reads a balance, yields, and writes it back.
const twentyCopies = `%s
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

process.setMaxListeners(0);
for (const keys of [20, 1]) {
  const balances = Array(keys).fill(0);
  await Promise.all(Array.from({ length: 20 }, async (_, i) => {
    const n = i %% keys;
    const update = async () => {
      const balance = balances[n];
      await sleep(2);
      balances[n] = balance + 1;
    };
    %s
  }));
  assert.deepEqual(balances, Array(keys).fill(20 / keys));
}`

func TestTheOtherSamplesForNodeBearTwentyCallers(t *testing.T) {
	t.Parallel()
	imports, key := regexp.MustCompile(`(?m)^import .*\n`), regexp.MustCompile(`"(invoice/42|invoices|account/\d)"`)
	payment := regexp.MustCompile(`console\.log\(.updating.*\);`)
	for page, begin := range map[string]string{
		"start/node.md": "import", "reference/clients.md": "import", "guides/migrating.md": "import Redis from \"ioredis\";\nimport { Client",
	} {
		for i, code := range blocks(t, page, "js", begin) {
			t.Run(fmt.Sprint(page, "/", i), func(t *testing.T) {
				body := key.ReplaceAllString(imports.ReplaceAllString(change(t, code, documented, startOnRedis(t)), ""), "$0 + n")
				body = strings.NewReplacer(".run(({", ".run(async ({", "waitMs: 5000", "waitMs: 60_000").Replace(payment.ReplaceAllString(body, "await update();"))
				output(t, besideIORedis(t, fmt.Sprintf(twentyCopies, strings.Join(imports.FindAllString(code, -1), ""), body)))
			})
		}
	}
}
