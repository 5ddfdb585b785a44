// What lease.fence must do with any ORM.
import assert from "node:assert/strict";
import { inspect } from "node:util";

import { type Dialect, fenceTable, type Lease, MemoryClient, StaleTokenError, type Transaction } from "pawlock";

export interface ORM {
  /** Runs a statement outside a transaction. */
  execute(sql: string): unknown;
  /** Calls work in a transaction, and then beforeCommit. It rolls back if either throws. */
  transact(work: (tx: Transaction) => Promise<void>, beforeCommit: () => void): unknown;
  /** What a user might pass by mistake. */
  pool: Transaction;
}

const KEYS = ["a ? ?? \\? %s % :b :c: $1 $d $$ @e 'f' \"g\" `h`", "🔒"];

export async function check(dialect: Dialect, orm: ORM): Promise<void> {
  const client = new MemoryClient();
  const lease = (key: string) => client.mutex(key).run((lease) => lease);
  const fence = async (lease: Lease, beforeCommit = () => {}) => await orm.transact((tx) => lease.fence(tx, dialect), beforeCommit);
  const execute = async (sql: string) => await orm.execute(sql);
  try {
    await execute("DROP TABLE IF EXISTS pawl_fence");
    const usual = await execute("DELETE FROM pawl_fence").catch((error) => error);
    await assert.rejects(fence(await lease("k")), (error: Error) => {
      assert.equal(error.constructor, usual?.constructor);
      for (const text of [error.message, inspect(error)]) assert.ok(text.includes(`fenceTable("${dialect}")`), text);
      return true;
    });
    await execute(fenceTable(dialect));

    for (const key of KEYS) {
      const [earlier, later] = [await lease(key), await lease(key)];
      await assert.rejects(fence(later, () => assert.fail("roll back")), { message: "roll back" });
      await fence(earlier); // It also reads the key back, and fails if the ORM has changed it.
      await fence(later);
      await assert.rejects(fence(earlier, () => assert.fail("the transaction continued")), StaleTokenError);
      await assert.rejects(async () => later.fence(orm.pool, dialect), { name: "PawlError", message: /no transaction is open/ });
    }

    if (dialect === "postgres") { // The database defaults to SERIALIZABLE. Transactions on unrelated keys both commit.
      await execute("ANALYZE pawl_fence"); // From now on, a SELECT scans all of the small table.
      const [outer, inner] = [await lease(KEYS[0]), await lease(KEYS[1])];
      await orm.transact((tx) => outer.fence(tx, dialect).then(() => fence(inner)).then(() => {}), () => {});
    }
  } finally {
    await client.close();
  }
}
