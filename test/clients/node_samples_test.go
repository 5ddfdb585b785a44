package clients

import (
	"fmt"
	"testing"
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

    const calls = await Promise.allSettled(Array.from({ length: 20 }, (_, i) => pay(locks, db, i %% invoices)));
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
