// Fences a Prisma 8 transaction. test/clients runs this file, and checks its types.
//
//   prisma8.mts POSTGRES, with an empty database
import assert from "node:assert/strict";

import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";
import postgres from "@prisma/orm-postgres/runtime";
import { MemoryClient, type Transaction } from "pawlock";

import { check } from "./check.mts";

const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
  models: { Invoice: model("Invoice", { fields: { id: field.column(type.Int()).id() } }) },
}));
const db = postgres({ contract, url: process.argv[2] });

function statementsOf(tx: Pick<typeof db, "query" | "raw">): (sql: string) => unknown {
  return (sql) => tx.query(tx.raw.sql(Object.assign([sql], { raw: [sql] })).returnsRow({ mark: "pg/text@1" }).build());
}

const client = new MemoryClient();
try {
  await check("postgres", {
    pool: statementsOf(db),
    execute: statementsOf(db),
    transact: (work, end) => db.transaction((tx) => work(statementsOf(tx)).then(end)),
  });

  const withoutFunction = client.mutex("k").run((lease) => db.transaction(async (tx) => lease.fence(tx as unknown as Transaction, "postgres")));
  await assert.rejects(withoutFunction, { name: "TypeError", message: /with Prisma 8, pass/ });
} finally {
  await client.close();
  await db.close();
}
