// Repeats a transaction for a costedLibrary of test/clients.
//
//   repeater.mjs LIBRARY
import console from "node:console";
import { createRequire } from "node:module";
import process from "node:process";
import { createInterface } from "node:readline";

import { MemoryClient } from "pawlock";

const require = createRequire(process.env.NODE_MODULES);
const url = process.env.DATABASE_URL;
const UPDATE = "UPDATE counter SET value = value + 1";

async function plainOn(connection) {
  for (const sql of ["BEGIN", UPDATE, "COMMIT"]) await connection.query(sql);
  connection.release();
}

const { db, dialect, work, plain } = {
  "node-postgres"() {
    const db = new (require("pg").Pool)({ connectionString: url, max: 1, idleTimeoutMillis: 0 });
    return { db, dialect: "postgres", work: (tx) => tx.query(UPDATE), plain: async () => plainOn(await db.connect()) };
  },
  Knex() {
    const db = require("knex")({ client: "pg", connection: url, pool: { min: 1, max: 1 } });
    const work = (tx) => tx.raw(UPDATE);
    return { db, dialect: "postgres", work, plain: () => db.transaction(work) };
  },
  mysql2() {
    const db = require("mysql2/promise").createPool({ uri: url, connectionLimit: 1 });
    return { db, dialect: "mysql", work: (tx) => tx.query(UPDATE), plain: async () => plainOn(await db.getConnection()) };
  },
}[process.argv[2]]();

const client = new MemoryClient({ waitMs: 600_000, maxHoldMs: 600_000 });
for await (const line of createInterface({ input: process.stdin })) {
  const [keys, count] = line.split(" ").map(Number);
  const mutexes = Array.from({ length: keys }, (_, i) => client.mutex(`key/${i}`));
  const lock = keys > 1 ? client.multi(mutexes) : mutexes[0];
  for (let i = 0; i < count; i++) await (lock ? lock.transaction(db, dialect, work) : plain());
  console.log("done");
}
