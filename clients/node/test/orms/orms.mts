// Fences the transactions of each ORM. test/clients runs this file, and checks its types.
//
//   orms.mts POSTGRES MYSQL SQLITE, with three empty databases
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";

import { drizzle as drizzleSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import knex from "knex";
import { Kysely, MysqlDialect, PostgresDialect, sql as kyselySql, SqliteDialect } from "kysely";
import { MemoryClient } from "pawlock";
import { Sequelize } from "sequelize";
import { DataSource } from "typeorm";

import { check } from "./check.mts";

const require = createRequire(import.meta.url);
const [postgres, mysql, sqlite] = process.argv.slice(2);
const knexOptions = {
  postgres: { client: "pg", connection: postgres },
  mysql: { client: "mysql2", connection: mysql },
  sqlite: { client: "better-sqlite3", connection: { filename: sqlite }, useNullAsDefault: true },
};

for (const dialect of ["postgres", "mysql", "sqlite"] as const) {
  test(`Knex on ${dialect}`, (t) => {
    const db = knex(knexOptions[dialect]);
    t.after(() => db.destroy());
    return check(dialect, { pool: db, execute: (sql) => db.raw(sql), transact: (work, end) => db.transaction((tx) => work(tx).then(end)) });
  });

  test(`Kysely on ${dialect}`, (t) => {
    const db = new Kysely<{ invoice: { id: number } }>({
      dialect: {
        postgres: () => new PostgresDialect({ pool: new (require("pg").Pool)({ connectionString: postgres }) }),
        mysql: () => new MysqlDialect({ pool: require("mysql2").createPool(mysql) }),
        sqlite: () => new SqliteDialect({ database: require("better-sqlite3")(sqlite) }),
      }[dialect](),
    });
    t.after(() => db.destroy());
    return check(dialect, {
      pool: db,
      execute: (sql) => kyselySql.raw(sql).execute(db),
      transact: (work, end) => db.transaction().execute((tx) => work(tx).then(end)),
    });
  });

  test(`TypeORM on ${dialect}`, async (t) => {
    const db = new DataSource(dialect === "sqlite" ? { type: "better-sqlite3", database: sqlite } : { type: dialect, url: { postgres, mysql }[dialect] });
    await db.initialize();
    t.after(() => db.destroy());
    await check(dialect, { pool: db.manager, execute: (sql) => db.query(sql), transact: (work, end) => db.transaction((tx) => work(tx).then(end)) });
  });
}

for (const dialect of ["postgres", "mysql"] as const) {
  test(`Sequelize on ${dialect}`, async (t) => {
    const [sequelize, client] = [new Sequelize({ postgres, mysql }[dialect], { logging: false }), new MemoryClient()];
    t.after(() => Promise.all([sequelize.close(), client.close()]));
    await check(dialect, {
      pool: sequelize,
      execute: (sql) => sequelize.query(sql),
      transact: (work, end) => sequelize.transaction((transaction) => work((sql) => sequelize.query(sql, { transaction })).then(end)),
    });
    // @ts-expect-error A Sequelize transaction has no public way to run a statement.
    await assert.rejects(client.mutex("k").run((lease) => sequelize.transaction((tx) => lease.fence(tx, dialect))), /sequelize\.query/);
  });
}

test("Drizzle on postgres", (t) => {
  const db = drizzlePostgres(postgres);
  t.after(() => db.$client.end());
  return check("postgres", { pool: db, execute: (sql) => db.execute(sql), transact: (work, end) => db.transaction((tx) => work(tx).then(end)) });
});

test("Drizzle on mysql", (t) => {
  const db = drizzleMysql(mysql);
  t.after(() => db.$client.end());
  return check("mysql", { pool: db, execute: (sql) => db.execute(sql), transact: (work, end) => db.transaction((tx) => work(tx).then(end)) });
});

test("Drizzle on sqlite, whose transactions can't await", (t) => {
  const db = drizzleSqlite(sqlite);
  t.after(() => db.$client.close());
  return check("sqlite", {
    pool: db,
    execute: (sql) => db.run(sql),
    transact: (work, end) => db.transaction((tx) => {
      void work(tx);
      end();
    }),
  });
});

// On SQLite, fence detects a transaction with BEGIN and COMMIT. In a pool, another caller's write could fall between them.
test("a pool gets no statement", async (t) => {
  const [client, sent] = [new MemoryClient(), [] as unknown[]];
  const record = (query: unknown) => void sent.push(query);
  const pools = [
    knex(knexOptions.sqlite),
    new Kysely({ dialect: new SqliteDialect({ database: require("better-sqlite3")(sqlite) }), log: record }),
  ] as const;
  pools[0].on("query", record);
  t.after(() => Promise.all([client.close(), ...pools.map((pool) => pool.destroy())]));
  for (const pool of pools) await assert.rejects(client.mutex("k").run((lease) => lease.fence(pool, "sqlite")), /no transaction is open/);
  assert.deepEqual(sent, []);
});

test("a refused fence keeps another caller's writes on TypeORM's only SQLite connection", async (t) => {
  const [client, db] = [new MemoryClient(), await new DataSource({ type: "better-sqlite3", database: ":memory:" }).initialize()];
  t.after(() => Promise.all([client.close(), db.destroy()]));
  await db.query("CREATE TABLE audit (id)");
  await client.mutex("k").run(async (lease) => {
    const refused = assert.rejects(lease.fence(db, "sqlite"), /no transaction is open/);
    for (let id = 0; id < 10; id++) await db.query("INSERT INTO audit VALUES (?)", [id]);
    await refused;
  });
  assert.equal((await db.query("SELECT id FROM audit")).length, 10);
});

test("a refused fence leaves no transaction open on a busy SQLite database", async (t) => {
  const client = new MemoryClient();
  const [db, reader] = [0, 1].map(() => require("better-sqlite3")(sqlite, { timeout: 0 }));
  t.after(() => Promise.all([client.close(), db.close(), reader.close()]));
  reader.exec("PRAGMA journal_mode = DELETE; CREATE TABLE audit (id); BEGIN; SELECT id FROM audit");
  const besideAWriter = (sql: string) => db.exec(sql === "BEGIN" ? "BEGIN; INSERT INTO audit VALUES (1)" : sql);
  await assert.rejects(client.mutex("k").run((lease) => lease.fence(besideAWriter, "sqlite")), { code: "SQLITE_BUSY" });
  assert.equal(db.inTransaction, false);
});
