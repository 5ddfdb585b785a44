// Fences through functions that return rows only for SELECT. test/clients runs it.
//
//   select-only.mjs POSTGRES, with an empty database
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { argv } from "node:process";

import { fenceTable, MemoryClient, StaleTokenError } from "pawlock";

const client = new MemoryClient();
const db = new (createRequire(import.meta.url)("pg").Client)(argv[2]);
await db.connect();
await db.query(fenceTable("postgres"));

const lease = () => client.mutex("k").run((lease) => lease);

async function fence(lease, transaction) {
  await db.query("BEGIN");
  await lease.fence(transaction, "postgres").finally(() => db.query("COMMIT"));
}

/** Returns a function that passes the result of any other statement than SELECT to otherwise. */
function selectOnly(otherwise) {
  let rows;
  return async (sql) => {
    const result = await db.query(sql);
    if (!sql.startsWith("SELECT")) return otherwise(result, rows);
    rows = result.rows;
    return rows;
  };
}

const rejectRows = (name) => ({ rows }) => {
  if (rows.length > 0) throw Object.assign(new Error("unexpected rows"), { name });
};

for (const [name, otherwise] of Object.entries({
  "undefined": () => undefined,
  "null": () => null,
  "no rows": () => [],
  "a row count": ({ rowCount }) => rowCount,
  "a status": ({ command, rowCount }) => ({ command, rowCount }),
  "the rows of the last SELECT": (_, rows) => rows,
  "the error of pg-promise's none": rejectRows("QueryResultError"),
})) {
  const [execute, earlier, later] = [selectOnly(otherwise), await lease(), await lease()];
  await assert.doesNotReject(fence(earlier, execute), name);
  await fence(later, db);
  await assert.rejects(fence(earlier, execute), StaleTokenError, name);
  await fence(await lease(), execute);
  await assert.rejects(fence(later, db), StaleTokenError, name);
}

// After any other error, the upsert may not have run.
await assert.rejects(fence(await lease(), selectOnly(rejectRows("TimeoutError"))), { name: "TimeoutError" });

await Promise.all([client.close(), db.end()]);
