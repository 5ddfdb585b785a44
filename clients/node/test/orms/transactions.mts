// A lock's transaction with each library, and with users' mistakes. test/clients runs this file, checks its types, and adds
// faults through its own callers.
//
//   transactions.mts POSTGRES MYSQL SQLITE, with three empty databases
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { sql as drizzleSql } from "drizzle-orm";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import knex from "knex";
import { Kysely, MysqlDialect, PostgresDialect, sql as kyselySql } from "kysely";
import mysqlCallbacks from "mysql2";
import mysqlPromises from "mysql2/promise";
import { DeadlockError, fenceTable, type InspectableLock, LockHeldError, LockLostError, MemoryClient, PawlError, StaleTokenError } from "pawlock";
import { Sequelize } from "sequelize";
import { DataSource } from "typeorm";

type Dialect = "postgres" | "mysql";
type Send = (sql: string) => PromiseLike<unknown>;
type Transact = <T>(lock: Pick<InspectableLock, "transaction">, work: (send: Send) => T | PromiseLike<T>) => Promise<T>;

/** What the declarations of node-postgres say of a pool. */
interface PgPool {
  totalCount: number;
  connect(): Promise<PgClient>;
  connect(callback: (error: Error | undefined, client: PgClient | undefined, done: (release?: unknown) => void) => void): void;
  query(sql: string): Promise<{ rows: Record<string, string>[]; rowCount: number }>;
  on(event: "connect", listener: (client: PgClient) => void): void;
  end(): Promise<void>;
}
interface PgClient extends Pick<PgPool, "query"> {
  release(): void;
}

const require = createRequire(import.meta.url);
const [postgres, mysql, sqlite] = process.argv.slice(2);
const urls = { postgres, mysql };
const pgPool = (options = ""): PgPool => new (require("pg").Pool)({ connectionString: postgres, options });
const admins = { postgres: pgPool(), mysql: mysqlPromises.createPool(mysql) };
const client = new MemoryClient({ ttlMs: 600_000 });
const lock = client.mutex("k");
const INSERT = "INSERT INTO account VALUES (1)";

before(async () => {
  for (const dialect of ["postgres", "mysql"] as const) {
    for (const sql of [fenceTable(dialect), "CREATE TABLE account (id int PRIMARY KEY)"]) await admins[dialect].query(sql);
  }
});
after(() => Promise.all([client.close(), admins.postgres.end(), admins.mysql.end()]));

/** Returns how many rows were committed, and deletes them. */
async function committed(dialect: Dialect = "postgres"): Promise<number> {
  assert.equal(await lock.locked(), false);
  if (dialect === "postgres") return (await admins.postgres.query("DELETE FROM account")).rowCount;
  return (await admins.mysql.query<mysqlPromises.ResultSetHeader>("DELETE FROM account"))[0].affectedRows;
}

// Each uses tx in a way that compiles only if it has the library's type.
const libraries: Record<string, (dialect: Dialect) => Promise<[Transact, () => unknown]>> = {
  async "a pool"(dialect) {
    if (dialect === "postgres") {
      const db = pgPool();
      return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.query(sql))), () => db.end()];
    }
    const db = mysqlPromises.createPool(mysql);
    return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.query(sql))), () => db.end()];
  },
  async Knex(dialect) {
    const db = knex({ client: { postgres: "pg", mysql: "mysql2" }[dialect], connection: urls[dialect] });
    return [(lock, work) => lock.transaction(db, dialect, (tx) => (tx.isCompleted(), work((sql) => tx.raw(sql)))), () => db.destroy()];
  },
  async Kysely(dialect) {
    const db = new Kysely<{ account: { id: number } }>({
      dialect: dialect === "postgres" ? new PostgresDialect({ pool: pgPool() as never }) : new MysqlDialect({ pool: require("mysql2").createPool(mysql) }),
    });
    return [(lock, work) => lock.transaction(db, dialect, (tx) => {
      // @ts-expect-error The database has no such table.
      tx.selectFrom("absent");
      return work((sql) => kyselySql.raw(sql).execute(tx));
    }), () => db.destroy()];
  },
  async Drizzle(dialect) {
    if (dialect === "postgres") {
      const db = drizzlePostgres(postgres);
      return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.execute(drizzleSql.raw(sql)))), () => db.$client.end()];
    }
    const db = drizzleMysql(mysql);
    return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.execute(drizzleSql.raw(sql)))), () => db.$client.end()];
  },
  async TypeORM(dialect) {
    const db = await new DataSource({ type: dialect, url: urls[dialect] }).initialize();
    return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.queryRunner!.query(sql))), () => db.destroy()];
  },
  async Sequelize(dialect) {
    const db = new Sequelize(urls[dialect], { logging: false });
    return [(lock, work) => lock.transaction(db, dialect, (transaction) => {
      transaction.afterCommit(() => {});
      return work((sql) => db.query(sql, { transaction }));
    }), () => db.close()];
  },
};

const failure = new RangeError("insufficient funds");
const lose = () => client.lose("k");

// After an insert, the work does this. The call then has this error, and has committed this many rows.
const cases: [string, (send: Send) => unknown, unknown, number][] = [
  ["nothing", () => {}, undefined, 1],
  ["throws", () => Promise.reject(failure), (error: unknown) => error === failure, 0],
  ["loses its lock", lose, LockLostError, 0],
  ["loses its lock, and throws", () => lose().then(() => Promise.reject(failure)), { name: "LockLostError", cause: failure }, 0],
  ["rolls back", (send) => send("ROLLBACK"), /has ended inside the work/, 0],
  ["commits, and loses its lock", async (send) => (await send("COMMIT"), lose()), /^Error: .* has ended inside the work/, 1],
  ["returns promises", (send) => [2, 3].map((id) => sleep(20).then(() => send(`INSERT INTO account VALUES (${id})`))), undefined, 3],
  ["returns a promise that is rejected", () => [7, sleep(20).then(() => Promise.reject(failure))], RangeError, 0],
  ["returns a query that has not run", () => [{ then() {} }], /return Promise.all/, 0],
  ["returns a generator", () => (function* () {})(), /would run after the lock is released/, 0],
  ["waits for its own lock", async () => await lock.acquire({ waitMs: 60_000 }), DeadlockError, 0],
];

for (const [library, open] of Object.entries(libraries)) {
  for (const dialect of ["postgres", "mysql"] as const) {
    test(`${library} on ${dialect}`, async (t) => {
      const [transact, close] = await open(dialect);
      t.after(close);
      assert.equal(await transact(lock, () => 7), 7);

      for (const [name, then, error, rows] of cases) {
        const call = transact(lock, async (send) => (await send(INSERT), await then(send)));
        await (error ? assert.rejects(call, error as Error, name) : call);
        assert.equal(await committed(dialect), rows, name);
      }
    });
  }
}

test("a pool of mysql2 with callbacks gives a connection with promises", async (t) => {
  const db = mysqlCallbacks.createPool(mysql);
  t.after(() => db.end());
  await lock.transaction(db, "mysql", (tx) => tx.query(INSERT).then(() => {}));
  assert.equal(await committed("mysql"), 1);
});

test("Knex's own commit or rollback in the work is an error, and the lock outlasts the work", async (t) => {
  const db = knex({ client: "pg", connection: postgres });
  t.after(() => db.destroy());
  for (const [end, rows] of [["commit", 1], ["rollback", 0]] as const) {
    let wasLocked = false;
    await assert.rejects(lock.transaction(db, "postgres", async (tx) => {
      await tx.raw(INSERT);
      await tx[end]();
      await sleep(20);
      wasLocked = await lock.locked();
      await lose();
    }), (error) => !(error instanceof PawlError));
    assert.deepEqual([wasLocked, await committed()], [true, rows]);
  }
});

test("a lock error of a commit hook does not deny the commit", async (t) => {
  const db = new Sequelize(postgres, { logging: false });
  t.after(() => db.close());
  await assert.rejects(lock.transaction(db, "postgres", async (transaction) => {
    transaction.afterCommit(async () => void await lock.acquire({ waitMs: 0 }));
    await db.query(INSERT, { transaction });
  }), /^Error: .* a commit hook has failed/);
  assert.equal(await committed(), 1);
});

test("a call notices that another one has replaced its transaction on a shared connection", async (t) => {
  const connection = await admins.postgres.connect();
  t.after(() => connection.release());
  const db = drizzlePostgres(connection as never);
  let resume = () => {};
  let other: Promise<unknown> | undefined;
  await assert.rejects(lock.transaction(db, "postgres", async (tx) => {
    await tx.execute(INSERT);
    await connection.query("ROLLBACK");
    await new Promise((begun) => {
      other = client.mutex("other").transaction(db, "postgres", () => new Promise<void>((resolve) => begun(resume = resolve)));
    });
  }).finally(() => resume()), /has ended inside the work/);
  await assert.rejects(other!, /has ended inside the work/);
  assert.equal(await committed(), 0);
});

test("a multi fences each key", async () => {
  const both = client.multi([lock, client.mutex("z")]);
  assert.equal(await both.transaction(admins.postgres, "postgres", (_, { lease }) => lease("z").key), "z");
  await admins.postgres.query("UPDATE pawl_fence SET exclusive = 2 * exclusive WHERE resource = 'z'");
  await assert.rejects(both.transaction(admins.postgres, "postgres", () => assert.fail("the work was called")), StaleTokenError);
});

test("only a once whose work was called counts as a run", async () => {
  const [once, down] = [client.once("job", 3_600_000), pgPool()];
  await down.end();
  await assert.rejects(once.transaction(down, "postgres", () => {}), /after calling end/);
  await assert.rejects(once.transaction(admins.postgres, "postgres", () => Promise.reject(failure)), RangeError);
  await assert.rejects(once.transaction(admins.postgres, "postgres", () => {}), LockHeldError);
});

test("no work starts after a loss", async (t) => {
  const slow = { totalCount: 0, connect: () => lose().then(() => admins.postgres.connect()) };
  const work = t.mock.fn();
  await assert.rejects(lock.transaction(slow, "postgres", work), LockLostError);
  assert.equal(work.mock.callCount(), 0);
});

test("a transaction sends seven statements of its own, and an error of the work costs no connection", async (t) => {
  const db = pgPool();
  t.after(() => db.end());
  const queries: { callCount(): number }[] = [];
  db.on("connect", (connection) => queries.push(t.mock.method(connection, "query").mock));

  await lock.transaction(db, "postgres", () => {});
  assert.equal(queries[0].callCount(), 7); // A transaction with lease.fence and a last SELECT 1 has six.
  for (let i = 0; i < 3; i++) await assert.rejects(lock.transaction(db, "postgres", () => Promise.reject(failure)));
  assert.equal(queries.length, 1);
});

test("tcp_user_timeout does not delay the keepalives", async () => {
  const show = async (tx: Pick<PgPool, "query">) => (await tx.query("SHOW tcp_user_timeout")).rows[0].tcp_user_timeout;
  for (const [ttlMs, want] of [[600_000, "600000"], [599_000, "0"]] as const) {
    assert.equal(await client.mutex("k", { ttlMs, maxHoldMs: 600_000 }).transaction(admins.postgres, "postgres", show), want);
  }
});

test("the TTL and the maximum hold only tighten PostgreSQL's limits, and only for one transaction", async (t) => {
  const db = pgPool("-c lock_timeout=1h -c tcp_user_timeout=90s -c tcp_keepalives_idle=1000 -c tcp_keepalives_interval=20 -c tcp_keepalives_count=9");
  t.after(() => db.end());
  const names = ["tcp_keepalives_idle", "tcp_keepalives_interval", "tcp_keepalives_count", "idle_in_transaction_session_timeout", "lock_timeout", "tcp_user_timeout"];
  const SHOW = `SELECT ${names.map((name) => `current_setting('${name}')`).join(" || ' ' || ")} AS limits`;
  const show = async (tx: Pick<PgPool, "query">) => (await tx.query(SHOW)).rows[0].limits;

  for (const [options, want] of [
    [{ ttlMs: 20_000 }, "15 5 3 0 1h 90000"],
    [{ ttlMs: 600_000, maxHoldMs: 600_000 }, "300 20 3 10min 10min 90000"],
    [{ ttlMs: 3_600_000, maxHoldMs: 1e10 }, "1000 20 3 0 1h 90000"],
  ] as const) {
    assert.equal(await client.mutex("k", options).transaction(db, "postgres", show), want);
  }
  const both = client.multi([client.mutex("a", { ttlMs: 60_000, maxHoldMs: 600_000 }), client.mutex("b", { ttlMs: 90_000 })]);
  assert.equal(await both.transaction(db, "postgres", show), "45 15 3 10min 10min 90000");
  assert.equal(await show(db), "1000 20 9 0 1h 90000");

  // A timeout closes the connection, which would crash the process with Drizzle.
  const limited = client.mutex("k", { ttlMs: 30_000, maxHoldMs: 600_000 });
  const { rows } = await limited.transaction(drizzlePostgres(db as never), "postgres", (tx) => tx.execute(SHOW));
  assert.equal(rows[0].limits, "15 5 3 0 1h 90000");
});

test("a mistake is refused before the lock is taken", async (t) => {
  const db = knex({ client: "pg", connection: postgres });
  const [open, connection, rival] = [await db.transaction(), await admins.postgres.connect(), await client.occupy("k")];
  t.after(() => Promise.all([connection.release(), rival.release(), open.rollback().then(() => db.destroy())]));
  const work = () => {};
  for (const [call, message] of [
    [() => lock.transaction(open, "postgres", work), /an open transaction/],
    [() => lock.transaction(connection, "postgres", work), /needs a pool/],
    [() => lock.transaction(undefined as never, "postgres", work), /needs a pool/],
    [() => lock.transaction(db, "oracle" as never, work), /dialect is oracle/],
    [() => lock.transaction(db, work as never, undefined as never), /three arguments/],
    [() => lock.transaction(db, "sqlite", work), /node:sqlite or better-sqlite3/],
    [() => client.semaphore("k", 2).transaction(db, "postgres", work), /one holder at a time/],
    [() => client.multi([client.mutex("a"), client.readLock("k")]).transaction(db, "postgres", work), /on "k": the fence admits/],
  ] as const) {
    await assert.rejects(call, { name: "TypeError", message });
  }
});

interface Sqlite {
  exec(sql: string): void;
  prepare(sql: string): { run(): { changes: number } };
  close(): void;
}

for (const [library, open] of Object.entries<() => Sqlite>({
  "node:sqlite": () => new (require("node:sqlite").DatabaseSync)(":memory:"),
  "better-sqlite3": () => require("better-sqlite3")(sqlite),
})) {
  test(`${library} runs the transaction without an await`, async (t) => {
    const db = open();
    t.after(() => db.close());
    db.exec(`${fenceTable("sqlite")}; CREATE TABLE account (id)`);
    const briefly = client.mutex("k", { maxHoldMs: 1 });

    for (const [name, locked, then, error, rows] of [
      ["nothing", lock, () => {}, undefined, 1],
      ["throws", lock, () => assert.fail(failure), RangeError, 0],
      ["outlasts its lease", briefly, () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20), LockLostError, 0],
      ["commits", lock, () => db.exec("COMMIT"), /has ended inside the work/, 1],
      ["returns a promise", lock, () => Promise.resolve(), /must be synchronous/, 0],
      ["returns promises", lock, () => [Promise.resolve()], /must be synchronous/, 0],
    ] as const) {
      const call = locked.transaction(db, "sqlite", (tx) => (tx.exec(INSERT), then()));
      await (error ? assert.rejects(call, error as unknown as Error, name) : call);
      assert.equal(db.prepare("DELETE FROM account").run().changes, rows, name);
    }
    await assert.rejects(lock.transaction(db, "sqlite", async () => assert.fail("the work was called")), /must be synchronous/);

    db.exec("UPDATE pawl_fence SET exclusive = 2 * exclusive");
    await assert.rejects(lock.transaction(db, "sqlite", () => assert.fail("the work was called")), StaleTokenError);
  });
}
