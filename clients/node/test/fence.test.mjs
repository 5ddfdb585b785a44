// The errors of lease.fence. The program pawl must be in PATH.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryClient, StaleTokenError } from "pawlock";

test("run tells a rejected write from any other end of a lost lock", async (t) => {
  const client = new MemoryClient();
  t.after(() => client.close());
  const [stale, other] = [new StaleTokenError("stale"), new Error("other")];
  for (const lock of [client.mutex("k"), client.multi([client.mutex("k")])]) {
    const failAfterLoss = (error) => lock.run(() => client.lose("k").then(() => Promise.reject(error)));
    await assert.rejects(failAfterLoss(stale), (error) => error === stale);
    await assert.rejects(failAfterLoss(other), { name: "LockLostError", cause: other });
    await assert.rejects(lock.run(() => client.lose("k")), { name: "LockLostError" });
  }
});

test("on PostgreSQL every result's column is called mark, as the recipe for Prisma 8 declares", async (t) => {
  const client = new MemoryClient();
  t.after(() => client.close());
  const lease = await client.mutex("é").run((lease) => lease);

  const queries = [];
  await lease.fence((sql) => {
    if (!/^SELECT | RETURNING /.test(sql)) return [];
    queries.push(sql);
    if (sql.startsWith("SELECT getdatabaseencoding")) return [{ mark: "LATIN1" }];
    if (sql.startsWith("SELECT encode")) return [{ mark: "e9" }];
    return [{ mark: `upserted ${lease.token} 0 e9` }];
  }, "postgres");

  assert.equal(new Set(queries).size, 4);
  for (const sql of queries) assert.match(sql, / AS mark$/);
});

test("a Prisma 8 transaction is rejected with its recipe", async (t) => {
  const client = new MemoryClient();
  t.after(() => client.close());
  const lease = await client.mutex("k").run((lease) => lease);
  const tx = { query: () => assert.fail("query got a string"), raw: { sql() {} } };

  assert.throws(() => lease.fence(tx, "postgres"), { name: "TypeError", message: /with Prisma 8, pass \(sql\) =>/ });
});
