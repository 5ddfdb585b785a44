// A lock's transaction with each library, and with users' mistakes. test/clients runs this file, checks its types, and adds
// faults through its own callers.
//
//   transactions.mts POSTGRES MYSQL SQLITE, with three empty databases
//
// It also runs on the oldest version of each library, so it uses only what those have.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { sql as drizzleSql } from "drizzle-orm";
import { integer, pgTable } from "drizzle-orm/pg-core";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import knex from "knex";
import { CompiledQuery, Kysely, MysqlDialect, PostgresDialect, sql as kyselySql } from "kysely";
import mysqlCallbacks from "mysql2";
import mysqlPromises from "mysql2/promise";
import {
  DeadlockError, fenceTable, LockHeldError, LockLostError, MemoryClient, PawlError, StaleTokenError, type TransactionOf, UnavailableError,
} from "pawlock";
import { type QueryOptions, Sequelize } from "sequelize";
import { DataSource, EntitySchema } from "typeorm";

type Dialect = "postgres" | "mysql";
type Send = (sql: string) => PromiseLike<unknown>;
interface Locks {
  transaction<D extends object, T>(db: D, dialect: Dialect, work: (tx: TransactionOf<D>) => T | PromiseLike<T>): Promise<T>;
}
type Transact = <T>(lock: Locks, work: (send: Send) => T | PromiseLike<T>) => Promise<T>;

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

  // A row in this table makes the commit fail with its SQLSTATE.
  await admins.postgres.query(`CREATE TABLE refused (state text);
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE USING ERRCODE = NEW.state; END $$;
    CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON refused INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()`);
});
after(() => Promise.all([client.close(), admins.postgres.end(), admins.mysql.end()]));

/** Returns the rows that other connections see, as plain objects. Unlike DELETE, it does not wait for an open write. */
async function visible(dialect: Dialect): Promise<unknown> {
  const result = await admins[dialect].query("SELECT id FROM account ORDER BY id");
  return structuredClone("rows" in result ? result.rows : result[0]);
}

/** Returns how many rows were committed, and deletes them. */
async function committed(dialect: Dialect = "postgres"): Promise<number> {
  assert.equal(await lock.locked(), false);
  if (dialect === "postgres") return (await admins.postgres.query("DELETE FROM account")).rowCount;
  return (await admins.mysql.query<mysqlPromises.ResultSetHeader>("DELETE FROM account"))[0].affectedRows;
}

// Each returns how to call `transaction`, to close the pool, and to send a statement through the pool. It uses tx in a way
// that compiles only if tx has the library's type.
const libraries: Record<string, (dialect: Dialect) => Promise<[Transact, () => unknown, Send]>> = {
  async "a pool"(dialect) {
    if (dialect === "postgres") {
      const db = pgPool();
      return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.query(sql))), () => db.end(), (sql) => db.query(sql)];
    }
    const db = mysqlPromises.createPool(mysql);
    return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.query(sql))), () => db.end(), (sql) => db.query(sql)];
  },
  async Knex(dialect) {
    const db = knex({ client: { postgres: "pg", mysql: "mysql2" }[dialect], connection: urls[dialect] });
    return [(lock, work) => lock.transaction(db, dialect, (tx) => (tx.isCompleted(), work((sql) => tx.raw(sql)))), () => db.destroy(), (sql) => db.raw(sql)];
  },
  async Kysely(dialect) {
    const db = new Kysely<{ account: { id: number } }>({
      dialect: dialect === "postgres" ? new PostgresDialect({ pool: pgPool() as never }) : new MysqlDialect({ pool: require("mysql2").createPool(mysql) }),
    });
    return [(lock, work) => lock.transaction(db, dialect, (tx) => {
      // @ts-expect-error The database has no such table.
      tx.selectFrom("absent");
      return work((sql) => kyselySql.raw(sql).execute(tx));
    }), () => db.destroy(), (sql) => kyselySql.raw(sql).execute(db)];
  },
  async Drizzle(dialect) {
    if (dialect === "postgres") {
      const pool = pgPool();
      const db = drizzlePostgres(pool as never);
      return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.execute(drizzleSql.raw(sql)))), () => pool.end(), (sql) => db.execute(sql)];
    }
    const pool = mysqlPromises.createPool(mysql);
    const db = drizzleMysql(pool);
    return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.execute(drizzleSql.raw(sql)))), () => pool.end(), (sql) => db.execute(sql)];
  },
  async TypeORM(dialect) {
    const db = await new DataSource({ type: dialect, url: urls[dialect] }).initialize();
    return [(lock, work) => lock.transaction(db, dialect, (tx) => work((sql) => tx.queryRunner!.query(sql))), () => db.destroy(), (sql) => db.query(sql)];
  },
  async Sequelize(dialect) {
    const db = new Sequelize(urls[dialect], { logging: false });
    return [(lock, work) => lock.transaction(db, dialect, (transaction) => {
      transaction.afterCommit(() => {});
      return work((sql) => db.query(sql, { transaction }));
    }), () => db.close(), (sql) => db.query(sql)];
  },
};

// The oldest versions have one Sequelize.
if (!process.env.OLDEST) {
  libraries["Sequelize 7"] = async (dialect) => {
    const db: Sequelize = new (require("@sequelize/core").Sequelize)({ dialect, url: urls[dialect] });
    return [(lock, work) => lock.transaction(db, dialect, (transaction) => work((sql) => db.query(sql, { transaction }))), () => db.close(), (sql) => db.query(sql, { transaction: null })];
  };
}

/** Returns the ids that MySQL has committed, and deletes them. */
async function committedIds(): Promise<number[]> {
  const [rows] = await admins.mysql.query<mysqlPromises.RowDataPacket[]>("SELECT id FROM account ORDER BY id FOR UPDATE");
  await committed("mysql");
  return rows.map(({ id }) => id);
}

const VICTIM = "INSERT INTO account VALUES (2)";
const NEXT = "INSERT INTO account VALUES (3)";

/**
 * Runs a call on MySQL whose work awaits `collide` once, which inserts a row. From then on, VICTIM deadlocks: a rival has that
 * row, and waits for the work's. The rival has written more, so it survives.
 */
async function besideRival(call: (collide: (send: Send) => Promise<void>) => Promise<unknown>): Promise<void> {
  const rival = await admins.mysql.getConnection();
  let rivalInserted: Promise<unknown> | undefined;
  try {
    await rival.query("BEGIN");
    await rival.query(`INSERT INTO account VALUES (2), ${Array.from({ length: 200 }, (_, i) => `(${1000 + i})`)}`);
    await call(async (send) => {
      await send(INSERT);
      rivalInserted = rival.query(INSERT).finally(() => rival.query("ROLLBACK"));
    });
  } finally {
    await Promise.resolve(rivalInserted ?? rival.query("ROLLBACK")).finally(() => rival.release());
  }
}

/** Fails unless the call rejects and stores nothing, although the deadlock comes after the work has returned. */
async function checkStrayDeadlock(transact: Transact): Promise<void> {
  let stray: PromiseLike<unknown> | undefined;
  await besideRival((collide) => assert.rejects(transact(lock, async (send) => {
    await collide(send);
    stray = send("DO 1").then(() => Promise.allSettled([send(VICTIM), send(NEXT)]));
  }), (error) => !(error instanceof PawlError)));
  await stray;
  assert.deepEqual(await committedIds(), []);
}

/** Fails unless a statement is refused after the call has failed. */
async function checkLateStatement(transact: Transact, dialect: Dialect): Promise<void> {
  let late: Send | undefined;
  await assert.rejects(transact(lock, (send) => ((late = send), Promise.reject(failure))), RangeError);
  await assert.rejects(async () => await late!(NEXT));
  assert.equal(await committed(dialect), 0);
}

const failure = new RangeError("insufficient funds");
const lose = () => client.lose("k");
const endedBy = (cause: unknown) => ({ name: "Error", message: /has ended inside the work/, cause });

// After an insert, the work does this. The call then has this error, and has committed this many rows.
const cases: [string, (send: Send) => unknown, unknown, number][] = [
  ["nothing", () => {}, undefined, 1],
  ["throws", () => Promise.reject(failure), (error: unknown) => error === failure, 0],
  ["loses its lock", lose, LockLostError, 0],
  ["loses its lock, and throws", () => lose().then(() => Promise.reject(failure)), { name: "LockLostError", cause: failure }, 0],
  ["rolls back", (send) => send("ROLLBACK"), /has ended inside the work/, 0],
  ["commits unnoticed, and loses its lock", async (send) => (await send("/* hidden */ COMMIT"), lose()), /^Error: .* has ended inside the work/, 1],
  ["commits unnoticed, and throws", async (send) => (await send("/* hidden */ COMMIT"), Promise.reject(failure)), endedBy(failure), 1],
  ["commits unnoticed, loses its lock, and throws", async (send) => {
    await send("/* hidden */ COMMIT");
    await send("/* hidden */ BEGIN");
    await lose();
    throw failure;
  }, endedBy(failure), 1],
  ["returns promises", (send) => [2, 3].map((id) => sleep(20).then(() => send(`INSERT INTO account VALUES (${id})`))), undefined, 3],
  ["returns a promise that is rejected", () => [7, sleep(20).then(() => Promise.reject(failure))], RangeError, 0],
  ["returns a query that has not run", () => [{ then() {} }], /return Promise.all/, 0],
  ["returns a generator", () => (function* () {})(), /would run after the lock is released/, 0],
  ["waits for its own lock", async () => await lock.acquire({ waitMs: 60_000 }), DeadlockError, 0],
];

for (const [library, open] of Object.entries(libraries)) {
  for (const dialect of ["postgres", "mysql"] as const) {
    test(`${library} on ${dialect}`, async (t) => {
      const [transact, close, outside] = await open(dialect);
      t.after(close);
      assert.equal(await transact(lock, () => 7), 7);

      for (const [name, then, error, rows] of cases) {
        const call = transact(lock, async (send) => (await send(INSERT), await then(send)));
        await (error ? assert.rejects(call, error as Error, name) : call);
        assert.equal(await committed(dialect), rows, name);

        await outside(INSERT);
        assert.deepEqual(await visible(dialect), [{ id: 1 }], `a write through the pool, after a work that ${name}`);
        await committed(dialect);
      }
    });

    test(`${library} on ${dialect} commits nothing of a branch that outlives the failed work`, async (t) => {
      const [transact, close] = await open(dialect);
      t.after(close);
      let branch: Promise<void> | undefined;
      await assert.rejects(transact(lock, (send) => {
        branch = (async () => {
          for (let id = 1; id < 1000; id++) await send(`INSERT INTO account VALUES (${id})`);
        })();
        return Promise.all([branch, sleep(5).then(() => Promise.reject(failure))]);
      }), RangeError);
      await branch!.catch(() => {});
      assert.equal(await committed(dialect), 0);
    });

    test(`${library} on ${dialect} commits nothing of the statements that are queued or late when the work fails`, async (t) => {
      const [transact, close] = await open(dialect);
      t.after(close);
      let queued: PromiseLike<unknown>[] = [];
      await assert.rejects(transact(lock, (send) => Promise.all(queued = [1, 1, 2, 3, 4, 5].map(async (id) => await send(`INSERT INTO account VALUES (${id})`)))));
      await Promise.allSettled(queued);
      assert.equal(await committed(dialect), 0);

      await checkLateStatement(transact, dialect);
    });

    test(`${library} on ${dialect} sends as many statements for a hundred keys as for one`, async (t) => {
      const [transact, close] = await open(dialect);
      t.after(close);
      await transact(lock, () => {}); // This opens the connection.
      const prefersMysql = library === "TypeORM" && process.env.OLDEST; // TypeORM 0.3 takes that package if it is installed.
      const driver = { postgres: require("pg").Client, mysql: prefersMysql ? require("mysql/lib/Connection") : require("mysql2").Connection }[dialect];
      const { mock } = t.mock.method(driver.prototype, "query");

      // PostgreSQL: BEGIN, the fence, the last check, COMMIT and, with an ORM, the question whether that has committed.
      // MySQL: BEGIN, two for the fence, two for autocommit, two for the savepoint, and COMMIT.
      const want = dialect === "mysql" ? 8 : library === "a pool" ? 4 : 5;
      for (const locks of [lock, client.multi(Array.from({ length: 100 }, (_, i) => client.mutex(`many/${i}`)))]) {
        mock.resetCalls();
        await transact(locks, () => {});
        assert.equal(mock.callCount(), want);
      }
    });
  }

  test(`${library} on mysql commits no statement after a deadlock`, async (t) => {
    const [transact, close, outside] = await open("mysql");
    t.after(close);

    for (const [name, then] of Object.entries<(send: Send) => PromiseLike<unknown>>({
      "a caught error": (send) => send(VICTIM).then(undefined, () => send(NEXT)),
      "a queued statement": (send) => Promise.all([send(VICTIM), send(NEXT)]),
    })) {
      await besideRival((collide) => assert.rejects(transact(lock, async (send) => {
        await collide(send);
        await then(send);
      }), (error) => !(error instanceof PawlError), name));

      await outside("INSERT INTO account VALUES (4)");
      assert.deepEqual(await visible("mysql"), [{ id: 4 }], name);
      await committed("mysql");
    }
  });

  test(`${library} keeps the database's error if that has stored nothing`, async (t) => {
    const [[onMysql, closeMysql], [onPostgres, closePostgres]] = [await open("mysql"), await open("postgres")];
    t.after(() => Promise.all([closeMysql(), closePostgres()]));
    let own: unknown;
    const remember = (error: unknown) => Promise.reject(own = error);

    await besideRival((collide) => assert.rejects(onMysql(lock, (send) => collide(send).then(() => send(VICTIM)).catch(remember)), (error) => error === own));
    await assert.rejects(onPostgres(lock, (send) => send("SELECT 1 / 0").then(undefined, remember)), (error) => error === own);
  });

  test(`${library} on postgres reports a write that follows the work's own rollback`, async (t) => {
    const [transact, close] = await open("postgres");
    t.after(close);
    await assert.rejects(transact(lock, async (send) => {
      for (const sql of ["/* hidden */ ROLLBACK", INSERT]) await send(sql);
      throw failure;
    }), endedBy(failure));
    assert.equal(await committed(), 1);
  });

  test(`${library} on mysql refuses a commit that follows the check of a failed work`, async (t) => {
    const [transact, close] = await open("mysql");
    t.after(close);
    let branch: Promise<unknown> | undefined;
    await assert.rejects(transact(lock, async (send) => {
      await send(INSERT);
      branch = Promise.resolve(send("DO SLEEP(0.02)")).then(() => send("/* hidden */ COMMIT")).catch(() => {});
      throw failure;
    }), RangeError);
    await branch;
    assert.equal(await committed("mysql"), 0);
  });

  test(`${library} on mysql checks again after a statement that the work did not await`, async (t) => {
    const [transact, close] = await open("mysql");
    t.after(close);
    await checkStrayDeadlock(transact);

    let healthy: PromiseLike<unknown> | undefined;
    await transact(lock, (send) => void (healthy = send(INSERT).then(() => send(NEXT))));
    await healthy;
    assert.deepEqual(await committedIds(), [1, 3]);
  });

  test(`${library} lets a once job retry after a commit that is refused for serialization`, async (t) => {
    const [transact, close] = await open("postgres");
    t.after(close);
    const once = client.once(`refused/${library}`, 3_600_000);
    const job = (state: string) => transact(once, async (send) => void await send(`INSERT INTO refused VALUES ('${state}')`));

    await assert.rejects(job("40001"), (error) => !(error instanceof PawlError));
    await assert.rejects(job("23505"), (error) => !(error instanceof PawlError)); // Any other refusal counts as a run.
    await assert.rejects(job("23505"), LockHeldError);
  });
}

test("on MySQL, a later holder's token does not hide the commit of a failed work", async () => {
  await assert.rejects(lock.transaction(admins.mysql, "mysql", async (tx) => {
    await tx.query("/* hidden */ COMMIT");
    await lose();
    await admins.mysql.query("UPDATE pawl_fence SET exclusive = exclusive + 1 WHERE resource = 'k'");
    throw failure;
  }), endedBy(failure));
  await admins.mysql.query("DELETE FROM pawl_fence");
});

test("a ROLLBACK that pawl sees ends the work's statements, and keeps its error", async (t) => {
  for (const dialect of ["postgres", "mysql"] as const) {
    for (const library of ["a pool", "Drizzle", "TypeORM"]) {
      const [transact, close] = await libraries[library](dialect);
      t.after(close);
      await assert.rejects(transact(lock, async (send) => {
        await send("ROLLBACK");
        await assert.rejects(async () => await send("BEGIN"), (error: Error) => /the work has rolled it back/.test(String(error.cause ?? error)));
        throw failure;
      }), RangeError);
    }
  }
});

test("a failed work does not wait forever for a busy connection, and still commits nothing", async (t) => {
  const gates = { postgres: await admins.postgres.connect(), mysql: await admins.mysql.getConnection() };
  t.after(() => [gates.postgres.release(), gates.mysql.release()]);
  await gates.postgres.query("SELECT pg_advisory_lock(1)");
  await gates.mysql.query("CREATE TABLE gate (id int)");
  await gates.mysql.query("LOCK TABLES gate WRITE");
  const passGate = { postgres: "SELECT pg_advisory_xact_lock_shared(1)::text", mysql: "SELECT id FROM gate" };

  // On the caller's own connection, the call waits: the caller's next write would join the transaction.
  const connection = await mysqlPromises.createConnection(mysql);
  t.after(() => connection.end());
  const shared = client.mutex("busy/shared");
  let waiting: Promise<void> | undefined;
  await new Promise((begun) => (waiting = assert.rejects(shared.transaction(drizzleMysql(connection), "mysql", async () => {
    begun([connection.query(passGate.mysql)]);
    throw failure;
  }), RangeError)));

  const busy: { transact: Transact; lock: Locks }[] = [];
  const calls: Promise<void>[] = [];
  try {
    for (const [library, open] of Object.entries(libraries)) {
      for (const dialect of ["postgres", "mysql"] as const) {
        const [transact, close] = await open(dialect);
        t.after(close);
        const lock = client.mutex(`busy/${library}/${dialect}`);
        const id = busy.push({ transact, lock });

        // The calls begin one after another, and wait together.
        await new Promise((begun) => calls.push(assert.rejects(transact(lock, async (send) => {
          void Promise.allSettled([send(passGate[dialect]), send(`INSERT INTO account VALUES (${id})`)]);
          begun(await sleep(10));
          throw failure;
        }), RangeError)));
      }
    }
    await Promise.race([Promise.all(calls), sleep(30_000, undefined, { ref: false }).then(() => assert.fail("the calls hang"))]);
    assert.equal(await shared.locked(), true);
  } finally {
    await gates.postgres.query("SELECT pg_advisory_unlock(1)");
    await gates.mysql.query("UNLOCK TABLES");
  }

  await waiting;
  for (const { transact, lock } of busy) await transact(lock, () => {}); // Its fence waits for the rollback.
  assert.deepEqual([await committed("postgres"), await committed("mysql")], [0, 0]);
});

test("a serialization error of a commit hook does not let a committed once job run again", async (t) => {
  const db = new Sequelize(postgres, { logging: false });
  t.after(() => db.close());
  const once = client.once("hooked", 3_600_000);
  const hook = async () => void await admins.postgres.query("INSERT INTO refused VALUES ('40001')");
  await assert.rejects(once.transaction(db, "postgres", (tx) => tx.afterCommit(hook)), { code: "40001" });
  await assert.rejects(once.transaction(db, "postgres", () => {}), LockHeldError);
});

test("a connection whose autocommit is off stays that way", async (t) => {
  const db = mysqlPromises.createPool({ uri: mysql, connectionLimit: 1 });
  t.after(() => db.end());
  await db.query("SET autocommit = 0");
  await lock.transaction(db, "mysql", () => {});
  assert.deepEqual(structuredClone((await db.query("SELECT CONCAT(@@autocommit + 0) AS state"))[0]), [{ state: "0" }]);
});

test("a connection whose autocommit can't be restored is closed", async (t) => {
  const db = mysqlPromises.createPool({ uri: mysql, connectionLimit: 1 });
  t.after(() => db.end());
  const failing = {
    async getConnection() {
      const connection = await db.getConnection();
      const query = connection.query.bind(connection);
      return Object.assign(connection, { query: (sql: string) => (sql === "SET autocommit = 1" ? Promise.reject(failure) : query(sql)) });
    },
  };
  await lock.transaction(failing, "mysql", () => {});
  await db.query(INSERT);
  assert.equal(await committed("mysql"), 1);
});

test("on MySQL, what a TypeORM subscriber writes after the transaction is committed immediately", async (t) => {
  const db = await new DataSource({ type: "mysql", url: mysql }).initialize();
  t.after(() => db.destroy());
  const seen: unknown[] = [];
  const audit = async ({ manager }: { manager: DataSource["manager"] }) => {
    await manager.query(INSERT);
    seen.push(await visible("mysql"));
  };
  db.subscribers.push({ afterTransactionCommit: audit, afterTransactionRollback: audit });

  await lock.transaction(db, "mysql", () => {});
  await committed("mysql");
  await assert.rejects(lock.transaction(db, "mysql", () => Promise.reject(failure)), RangeError);
  await committed("mysql");
  assert.deepEqual(seen, [[{ id: 1 }], [{ id: 1 }]]);
});

for (const dialect of ["postgres", "mysql"] as const) {
  test(`TypeORM on ${dialect} rolls back a work that ends inside a nested transaction`, async (t) => {
    const db = await new DataSource({ type: dialect, url: urls[dialect], poolSize: 1 }).initialize();
    t.after(() => db.destroy());
    const stillOpen = { postgres: /returned inside a nested transaction/, mysql: /SAVEPOINT .* does not exist/ }[dialect];

    for (const [end, error] of [[() => {}, stillOpen], [() => Promise.reject(failure), RangeError]] as const) {
      await assert.rejects(lock.transaction(db, dialect, async (tx) => {
        await tx.query(INSERT);
        await tx.queryRunner!.startTransaction();
        await end();
      }), error as unknown as Error);
      await db.transaction(async () => {}); // This would commit what was left open on the only connection.
      assert.equal(await committed(dialect), 0);
    }
  });
}

/** Returns a Transact for a pool of mysql2, whose work sends its statements through what handleOf returns. */
function throughMysql2(handleOf: (tx: mysqlPromises.PoolConnection) => Promise<Send>): Transact {
  return (lock, work) => lock.transaction(admins.mysql, "mysql", async (tx) => work(await handleOf(tx)));
}

/** Returns a Send for statements that prepare has prepared in advance. */
async function preparing<S>(prepare: (sql: string) => Promise<S>, execute: (statement: S) => PromiseLike<unknown>): Promise<Send> {
  const statements = new Map<string, S>();
  for (const sql of [INSERT, "DO 1", VICTIM, NEXT]) statements.set(sql, await prepare(sql));
  return (sql) => execute(statements.get(sql)!);
}

const callbacksOf = (tx: object): mysqlCallbacks.Connection => Reflect.get(tx, "connection");

for (const [handle, handleOf] of Object.entries<Parameters<typeof throughMysql2>[0]>({
  "a prepared statement": (tx) => preparing((sql) => tx.prepare(sql), (statement) => statement.execute([])),
  "the connection with callbacks": async (tx) => (sql) => promisify(callbacksOf(tx).query)(sql as never),
  "a prepared statement with callbacks": (tx) => preparing(promisify(callbacksOf(tx).prepare), (statement) => new Promise((resolve, reject) => {
    statement.execute([], (error) => (error ? reject(error) : resolve(undefined)));
  })),
  "a second connection with promises": async (tx) => callbacksOf(tx).promise().query,
})) {
  test(`mysql2 counts and refuses what passes ${handle}`, async () => {
    await checkStrayDeadlock(throughMysql2(handleOf));
    await checkLateStatement(throughMysql2(handleOf), "mysql");
  });
}

test("mysql2's connection with callbacks is always the same object", async () => {
  await lock.transaction(admins.mysql, "mysql", (tx) => assert.ok(callbacksOf(tx) === callbacksOf(tx)));
});

test("a commit inside the work is refused before it happens", async (t) => {
  const refused = (call: Promise<unknown>) => assert.rejects(call, (error: Error) => /the work must not commit/.test(String(error.cause ?? error)));

  for (const dialect of ["postgres", "mysql"] as const) {
    for (const library of ["a pool", "Drizzle", "TypeORM"]) {
      const [transact, close] = await libraries[library](dialect);
      t.after(close);
      for (const commit of { postgres: ["COMMIT", " end;"], mysql: ["commit", "BEGIN", "START TRANSACTION"] }[dialect]) {
        await refused(transact(lock, async (send) => (await send(INSERT), await send(commit))));
      }
    }

    const knexDb = knex({ client: { postgres: "pg", mysql: "mysql2" }[dialect], connection: urls[dialect] });
    const sequelize = new Sequelize(urls[dialect], { logging: false });
    const typeOrm = await new DataSource({ type: dialect, url: urls[dialect] }).initialize();
    t.after(() => Promise.all([knexDb.destroy(), sequelize.close(), typeOrm.destroy()]));
    await refused(lock.transaction(knexDb, dialect, async (tx) => (await tx.raw(INSERT), void tx.commit())));
    await refused(lock.transaction(sequelize, dialect, async (transaction) => (await sequelize.query(INSERT, { transaction }), await transaction.commit())));
    await refused(lock.transaction(typeOrm, dialect, async (tx) => (await tx.query(INSERT), await tx.queryRunner!.commitTransaction())));
    assert.equal(await committed(dialect), 0);
  }

  for (const method of ["commit", "beginTransaction"] as const) {
    await refused(lock.transaction(admins.mysql, "mysql", async (tx) => (await tx.query(INSERT), await tx[method]())));
  }
  assert.equal(await committed("mysql"), 0);
});

test("a TypeORM subscriber may commit a transaction of its own after that of the call", async (t) => {
  const db = await new DataSource({ type: "postgres", url: postgres }).initialize();
  t.after(() => db.destroy());
  const afterTransactionCommit = t.mock.fn(async (event: { manager: DataSource["manager"] }) => void event);
  afterTransactionCommit.mock.mockImplementationOnce(({ manager }) => manager.transaction((tx) => tx.query(NEXT)));
  db.subscribers.push({ afterTransactionCommit });
  await lock.transaction(db, "postgres", (tx) => tx.query(INSERT));
  assert.equal(await committed(), 2);
});

for (const [handle, send] of Object.entries<(tx: Kysely<unknown>, sql: string) => PromiseLike<unknown>>({
  "a compiled query": (tx, sql) => tx.executeQuery(CompiledQuery.raw(sql)),
  "a compiled query in a schema": (tx, sql) => tx.withSchema("tenant").executeQuery(CompiledQuery.raw(sql)),
  "a query without plugins": (tx, sql) => kyselySql.raw(sql).execute(tx.withoutPlugins()),
})) {
  test(`Kysely counts and refuses ${handle}`, async (t) => {
    const db = new Kysely<unknown>({ dialect: new MysqlDialect({ pool: require("mysql2").createPool(mysql) }) });
    t.after(() => db.destroy());
    const transact: Transact = (lock, work) => lock.transaction(db, "mysql", (tx) => {
      assert.ok(tx instanceof Kysely && tx.isTransaction && tx.fn.countAll());
      return work((sql) => send(tx, sql));
    });
    await checkStrayDeadlock(transact);
    await checkLateStatement(transact, "mysql");
  });
}

test("a nested transaction of Drizzle on postgres.js takes no statement after the work has failed", async (t) => {
  const pool = require("postgres")(postgres, { connection: { client_encoding: "UTF8" } });
  t.after(() => pool.end());
  const db: ReturnType<typeof drizzlePostgres> = require("drizzle-orm/postgres-js").drizzle(pool);

  await lock.transaction(db, "postgres", (tx) => tx.transaction((inner) => inner.execute(INSERT)));
  assert.equal(await committed(), 1);
  await checkLateStatement((lock, work) => lock.transaction(db, "postgres", (tx) => tx.transaction(async (inner) => work((sql) => inner.execute(sql)))), "postgres");
});

for (const dialect of ["postgres", "mysql"] as const) {
  test(`on ${dialect}, a nested transaction of Knex takes no statement after the work has failed`, async (t) => {
    const db = knex({ client: { postgres: "pg", mysql: "mysql2" }[dialect], connection: urls[dialect] });
    t.after(() => db.destroy());
    await checkLateStatement((lock, work) => lock.transaction(db, dialect, async (tx) => {
      const nested = await (await tx.transaction()).transaction();
      return work((sql) => nested.raw(sql));
    }), dialect);
  });

  test(`on ${dialect}, a nested transaction of Sequelize takes no statement after the work has failed`, async (t) => {
    const db = new Sequelize(urls[dialect], { logging: false });
    t.after(() => db.close());
    t.mock.method(console, "warn", () => {}); // Sequelize reports the refused ROLLBACK TO.
    let nest = async (): Promise<unknown> => undefined;
    await checkLateStatement((lock, work) => lock.transaction(db, dialect, async (transaction) => {
      nest = () => db.transaction({ transaction });
      const nested = await db.transaction({ transaction: await db.transaction({ transaction }) });
      return work((sql) => db.query(sql, { transaction: nested }));
    }), dialect);

    // The connection's next user does not notice a nested transaction that begins too late.
    await db.transaction(async (transaction) => {
      await assert.rejects(nest);
      await db.query(INSERT, { transaction });
    });
    assert.equal(await committed(dialect), 1);
  });
}

if (!process.env.OLDEST) {
  test("a nested transaction of Sequelize 7 takes no statement after the work has failed", async (t) => {
    const db = new (require("@sequelize/core").Sequelize)({ dialect: "postgres", url: postgres });
    t.after(() => db.close());
    await checkLateStatement((lock, work) => lock.transaction(db as Sequelize, "postgres", async (transaction) => {
      const nested = await db.startUnmanagedTransaction({ transaction });
      return work((sql) => db.query(sql, { transaction: nested }));
    }), "postgres");
  });
}

test("Sequelize does not retry pawl's statements", async (t) => {
  const sent: string[] = [];
  const db = new Sequelize(postgres, { logging: (sql) => sent.push(sql), retry: { max: 3 } });
  t.after(() => db.close());
  await assert.rejects(lock.transaction(db, "postgres", (transaction) => db.query("SELECT 1 / 0", { transaction }).catch(() => {})), /is aborted/);
  assert.equal(sent.filter((sql) => sql.includes("current_setting('pawl.fenced'")).length, 1);
});

test("on MySQL, a work that never stops sending statements is rolled back", async () => {
  let loop: Promise<void> | undefined;
  await assert.rejects(lock.transaction(admins.mysql, "mysql", async (tx) => {
    await tx.query(INSERT);
    loop = assert.rejects(async () => {
      for (;;) await tx.query("DO 1");
    }, /it takes no more statements/);
  }), /goes on sending statements/);
  await loop;
  assert.equal(await committed("mysql"), 0);
});

test("on MySQL, a hook of Sequelize may send a statement before each other one, and pawl's hooks don't pile up", async (t) => {
  const db = new Sequelize(mysql, { logging: false });
  t.after(() => db.close());
  for (let i = 0; i < 2; i++) await lock.transaction(db, "mysql", () => {});
  assert.equal(Reflect.get(db, "options").hooks.beforeQuery.length, 1);

  db.addHook("beforeQuery" as never, (async ({ transaction, type }: QueryOptions) => {
    const isOpen = transaction && !Reflect.get(transaction, "finished");
    if (isOpen && type !== "SET") await db.query("SET @tenant = 1", { transaction, type: "SET" });
  }) as never);
  await lock.transaction(db, "mysql", (transaction) => db.query(INSERT, { transaction }));
  assert.equal(await committed("mysql"), 1);
});

test("on MySQL, a subscriber of TypeORM may send a statement before each other one", async (t) => {
  const db = await new DataSource({ type: "mysql", url: mysql }).initialize();
  t.after(() => db.destroy());
  db.subscribers.push({ beforeQuery: async ({ query, manager }) => void (query.startsWith("SET") || await manager.query("SET @tenant = 1")) });
  await lock.transaction(db, "mysql", (tx) => tx.query(INSERT));
  assert.equal(await committed("mysql"), 1);
});

test("on MySQL, TypeORM checks again after the subscribers of its commit", async (t) => {
  const db = await new DataSource({ type: "mysql", url: mysql }).initialize();
  t.after(() => db.destroy());
  db.subscribers.push({ beforeTransactionCommit: ({ manager }) => Promise.allSettled([manager.query(VICTIM), manager.query(NEXT)]) });
  await besideRival((collide) => assert.rejects(lock.transaction(db, "mysql", (tx) => collide((sql) => tx.query(sql))), /has ended inside the work/));
  assert.deepEqual(await committedIds(), []);
});

// The oldest TypeORM has no beforeQuery.
if (!process.env.OLDEST) {
  test("on MySQL, a deadlock that overtakes TypeORM's COMMIT is no success", async (t) => {
    const db = await new DataSource({ type: "mysql", url: mysql }).initialize();
    t.after(() => db.destroy());
    db.subscribers.push({ beforeQuery: async ({ query, manager }) => void (query === "COMMIT" && await manager.query(VICTIM).catch(() => {})) });
    await besideRival((collide) => assert.rejects(lock.transaction(db, "mysql", (tx) => collide((sql) => tx.query(sql))), /has deadlocked/));
    assert.deepEqual(await committedIds(), []);
  });

  test("on MySQL, TypeORM's last check waits for a statement that a subscriber delays", async (t) => {
    const db = await new DataSource({ type: "mysql", url: mysql }).initialize();
    t.after(() => db.destroy());
    db.subscribers.push({ beforeQuery: async ({ query }) => void (query === VICTIM && await sleep(50)) });
    await besideRival((collide) => assert.rejects(lock.transaction(db, "mysql", async (tx) => {
      await collide((sql) => tx.query(sql));
      tx.query(VICTIM).catch(() => {});
    }), /has ended inside the work/));
    assert.deepEqual(await committedIds(), []);
  });
}

for (const dialect of ["postgres", "mysql"] as const) {
  test(`on ${dialect}, a TypeORM subscriber of a failed work writes nothing, even while one of the rollback runs`, async (t) => {
    const Account = new EntitySchema<{ id: number }>({ name: "account", columns: { id: { type: "int", primary: true } } });
    const db = await new DataSource({ type: dialect, url: urls[dialect], entities: [Account] }).initialize();
    t.after(() => db.destroy());
    let [fail, wake] = [() => {}, () => {}];
    let audit: Promise<unknown> | undefined;
    db.subscribers.push({
      afterInsert({ manager }) {
        audit = new Promise<void>((resolve) => (wake = resolve)).then(() => manager.query(NEXT));
        fail();
        return audit;
      },
      afterTransactionRollback: () => (wake(), audit!.catch(() => {})),
    });

    await assert.rejects(lock.transaction(db, dialect, (tx) => {
      const declined = new Promise((_, reject) => (fail = () => reject(failure)));
      return Promise.all([declined, tx.insert(Account, { id: 1 })]);
    }), RangeError);
    await assert.rejects(audit!, /it takes no more statements/);
    assert.equal(await committed(dialect), 0);
  });

  test(`on ${dialect}, a TypeORM subscriber may query before the rollback, also that of a nested transaction`, async (t) => {
    const db = await new DataSource({ type: dialect, url: urls[dialect] }).initialize();
    t.after(() => db.destroy());
    const afterTransactionRollback = t.mock.fn();
    db.subscribers.push({ beforeTransactionRollback: ({ manager }) => manager.query(INSERT), afterTransactionRollback });

    await assert.rejects(lock.transaction(db, dialect, () => Promise.reject(failure)), RangeError);
    await assert.rejects(lock.transaction(db, dialect, (tx) => tx.queryRunner!.startTransaction().then(() => Promise.reject(failure))), RangeError);
    assert.deepEqual([afterTransactionRollback.mock.callCount(), await committed(dialect)], [2, 0]);
  });

  test(`on ${dialect}, TypeORM rolls back although a subscriber of the rollback fails`, async (t) => {
    const db = await new DataSource({ type: dialect, url: urls[dialect], poolSize: 1 }).initialize();
    t.after(() => db.destroy());
    db.subscribers.push({ beforeTransactionRollback: () => Promise.reject(new Error("the subscriber has failed")) });
    await assert.rejects(lock.transaction(db, dialect, (tx) => tx.query(INSERT).then(() => Promise.reject(failure))), RangeError);
    await db.transaction((tx) => tx.query(NEXT));
    assert.equal(await committed(dialect), 1);
  });
}

test("a repository, a query builder or a callback of a failed work gets the refusal too", async (t) => {
  const refusal = /it has failed, so it takes no more statements/;
  const Account = new EntitySchema<{ id: number }>({ name: "account", columns: { id: { type: "int", primary: true } } });
  const typeOrm = await new DataSource({ type: "postgres", url: postgres, entities: [Account] }).initialize();
  t.after(() => typeOrm.destroy());
  let late = async (): Promise<unknown> => undefined;
  const failAfter = (write: typeof late) => ((late = write), Promise.reject(failure));

  await assert.rejects(lock.transaction(typeOrm, "postgres", (tx) => {
    const accounts = tx.getRepository(Account);
    return failAfter(() => accounts.insert({ id: 1 }));
  }), RangeError);
  await assert.rejects(late, refusal);

  await assert.rejects(lock.transaction(drizzlePostgres(admins.postgres as never), "postgres", (tx) => {
    const insert = tx.insert(pgTable("account", { id: integer() }));
    return failAfter(async () => await insert.values({ id: 1 }));
  }), RangeError);
  await assert.rejects(late, (error: Error) => refusal.test(String(error.cause ?? error)));

  await assert.rejects(lock.transaction(admins.postgres, "postgres", (tx) => {
    const query = tx.query as (sql: string, callback: (error: unknown) => void) => unknown;
    return failAfter(() => new Promise((resolve) => query(INSERT, resolve)));
  }), RangeError);
  assert.match(String(await late()), refusal);
  assert.equal(await committed(), 0);
});

test("a healthy statement that the work does not await is still sent", async () => {
  let late: Promise<unknown> | undefined;
  await lock.transaction(admins.postgres, "postgres", (tx) => void (late = tx.query("SELECT 1").then(() => tx.query(INSERT))));
  await late;
  assert.equal(await committed(), 1);
});

// Kysely and Drizzle crash instead, unless the application listens to the connection.
for (const library of ["a pool", "Knex", "TypeORM", "Sequelize"]) {
  test(`${library} says why PostgreSQL has closed the connection between two statements`, async (t) => {
    const [transact, close] = await libraries[library]("postgres");
    t.after(close);
    const { mock } = t.mock.method(require("pg").Client.prototype, "query");
    await assert.rejects(transact(lock, async (send) => {
      const ended = new Promise((resolve) => (mock.calls.at(-1)!.this as NodeJS.EventEmitter).once("end", resolve));
      await send("SET LOCAL idle_in_transaction_session_timeout = 100");
      await ended;
      await send(INSERT);
    }), /idle-in-transaction timeout/);
  });
}

test("the limit on the wait for the fence's row does not apply to the work", async (t) => {
  const db = pgPool("-c lock_timeout=1h");
  t.after(() => db.end());
  for (const key of ["k", "not ASCII: é"]) {
    const { rows } = await client.mutex(key, { waitMs: 0 }).transaction(db, "postgres", (tx) => tx.query("SHOW lock_timeout"));
    assert.equal(rows[0].lock_timeout, "1h");
  }
});

test("the fence waits for its rows for the rest of the wait limit, and at least 5 s", async (t) => {
  const db = pgPool();
  t.after(() => db.end());
  await db.query(`CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      RAISE '%', extract(epoch FROM current_setting('lock_timeout')::interval);
    END $$;
    CREATE TRIGGER tell BEFORE INSERT ON pawl_fence FOR EACH ROW WHEN (NEW.resource LIKE 'tell%') EXECUTE FUNCTION tell()`);
  const seconds = (locks: Locks) => locks.transaction(db, "postgres", () => NaN).catch((error) => Number(error.message));
  const minutes = async (locks: Locks) => Math.ceil(await seconds(locks) / 60);
  const hourly = new MemoryClient({ waitMs: 3_600_000 });

  assert.equal(await seconds(client.mutex("tell")), 0);
  assert.equal(await seconds(client.mutex("tell", { waitMs: 0 })), 5);
  assert.equal(await seconds(client.mutex("tell é", { waitMs: 0 })), 5);
  assert.equal(await minutes(hourly.mutex("tell")), 60);
  assert.equal(await minutes(hourly.multi([hourly.mutex("tell")])), 60);
  assert.equal(await minutes(hourly.multi([hourly.mutex("tell")], { waitMs: 7_200_000 })), 120);
  assert.equal(await minutes(hourly.multi([hourly.mutex("tell", { waitMs: 600_000 })], { waitMs: 7_200_000 })), 10);

  const rival = await hourly.mutex("tell").acquire();
  const [left] = await Promise.all([seconds(hourly.mutex("tell")), sleep(300).then(rival.release)]);
  assert.ok(left < 3599.8, `got ${left} s after a wait of 0.3 s, want less than the rest of an hour`);
});

test("on MySQL, a row that stays blocked is an UnavailableError, and other keys are not blocked", async (t) => {
  const db = mysqlPromises.createPool({ uri: mysql, connectionLimit: 1 });
  t.after(() => db.end());
  await db.query("SET innodb_lock_wait_timeout = 1");
  await db.query("DELETE FROM pawl_fence");
  const four = client.multi(["a", "b", "c", "d"].map((key) => client.mutex(key)));
  for (const locks of [four, client.mutex("e")]) await locks.transaction(db, "mysql", () => {});
  await db.query("ANALYZE TABLE pawl_fence"); // From now on, MySQL prefers to scan the small table.

  const stranger = new MemoryClient();
  await four.transaction(admins.mysql, "mysql", async () => {
    for (const key of ["e", "bb"]) await client.mutex(key).transaction(db, "mysql", () => {});
    await assert.rejects(stranger.mutex("a").transaction(db, "mysql", () => {}), UnavailableError);
  });
});

test("a pool of mysql2 with callbacks gives a connection with promises", async (t) => {
  const db = mysqlCallbacks.createPool(mysql);
  t.after(() => db.end());
  await lock.transaction(db, "mysql", (tx) => tx.query(INSERT).then(() => {}));
  assert.equal(await committed("mysql"), 1);
});

test("Knex's own rollback in the work is an error, and the lock outlasts the work", async (t) => {
  const db = knex({ client: "pg", connection: postgres });
  t.after(() => db.destroy());
  let wasLocked = false;
  await assert.rejects(lock.transaction(db, "postgres", async (tx) => {
    await tx.raw(INSERT);
    await tx.rollback();
    await sleep(20);
    wasLocked = await lock.locked();
  }));
  assert.deepEqual([wasLocked, await committed()], [true, 0]);
});

test("on MySQL, the check after the work's own rollback does not reach the connection's next user", async (t) => {
  const [knexDb, sequelize] = [knex({ client: "mysql2", connection: mysql }), new Sequelize(mysql, { logging: false })];
  t.after(() => Promise.all([knexDb.destroy(), sequelize.close()]));
  const { mock } = t.mock.method(require("mysql2").Connection.prototype, "query");

  for (const db of [knexDb, sequelize] as { transaction(): PromiseLike<{ rollback(): unknown }> }[]) {
    const opened: { rollback(): unknown }[] = [];
    let nextConnection: unknown;
    await assert.rejects(lock.transaction(db, "mysql", async (tx) => {
      const connection = mock.calls.at(-1)!.this;
      await (tx as { rollback(): unknown }).rollback();
      while (nextConnection !== connection) { // Keep the other connections, or the pool may offer one of them forever.
        opened.push(await db.transaction());
        nextConnection = mock.calls.at(-1)!.this;
      }
      mock.resetCalls();
      throw failure;
    }), RangeError);

    const reached = mock.calls.filter((call: { this: unknown }) => call.this === nextConnection).length;
    for (const transaction of opened) await transaction.rollback();
    assert.equal(reached, 0);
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

test("a commit hook that waits for the call's own key fails immediately", async (t) => {
  const db = new Sequelize(postgres, { logging: false });
  t.after(() => db.close());
  const hook = async () => void await lock.acquire({ waitMs: 20_000 });
  await assert.rejects(lock.transaction(db, "postgres", (tx) => tx.afterCommit(hook)), (error: Error) => error.cause instanceof DeadlockError);
});

test("Drizzle on one connection takes one call after another, and refuses one that overlaps or is nested", async (t) => {
  const [pgConnection, mysqlConnection] = [await admins.postgres.connect(), await mysqlPromises.createConnection(mysql)];
  t.after(() => Promise.all([pgConnection.release(), mysqlConnection.end()]));
  const drizzles = { postgres: drizzlePostgres(pgConnection as never), mysql: drizzleMysql(mysqlConnection) };

  for (const dialect of ["postgres", "mysql"] as const) {
    const db = drizzles[dialect] as typeof drizzles.mysql; // TypeScript can't call their union.
    await Promise.all([1, 2].map((id) => lock.transaction(db, dialect, async (tx) => {
      await tx.execute(`INSERT INTO account VALUES (${id})`);
      await assert.rejects(client.mutex("other").transaction(db, dialect, () => {}), { name: "TypeError", message: /give it a pool/ });
    })));
    await db.execute("INSERT INTO account VALUES (3)");
    assert.equal(await committed(dialect), 3);

    // The caller's own transaction is neither committed nor rolled back.
    await db.transaction(async (tx) => {
      await tx.execute(INSERT);
      await assert.rejects(lock.transaction(db, dialect, () => {}), { name: "TypeError", message: /whose open transaction the call would end/ });
      assert.deepEqual(await visible(dialect), []);
    });
    assert.equal(await committed(dialect), 1);
  }
});

test("Sequelize 7 is told not to join an enclosing transaction", async (t) => {
  const db = new Sequelize(postgres, { logging: false });
  t.after(() => db.close());
  assert.equal(await lock.transaction(db, "postgres", (tx) => Reflect.get(tx, "options").nestMode), "separate");
});

test("a call notices that another one has replaced its transaction on a shared connection", async (t) => {
  const connection = await admins.postgres.connect();
  t.after(() => connection.release());
  const query = (sql: string) => connection.query(sql);
  const db = { totalCount: 1, connect: async () => ({ query, on() {}, off() {}, release() {} }) };
  let resume = () => {};
  let other: Promise<unknown> | undefined;
  await assert.rejects(lock.transaction(db, "postgres", async () => {
    await connection.query(INSERT);
    await connection.query("ROLLBACK");
    await new Promise((begun) => {
      other = client.mutex("other").transaction(db, "postgres", () => new Promise<void>((resolve) => begun(resume = resolve)));
    });
  }).finally(() => resume()), /has ended inside the work/);
  await assert.rejects(other!, /has ended inside the work/);
  assert.equal(await committed(), 0);
});

for (const dialect of ["postgres", "mysql"] as const) {
  // The second key decides whether the keys are fenced in one batch.
  for (const last of ["z", "z 100% 'quoted' \\ ?", "é"]) {
    test(`on ${dialect}, a multi fences each key, up to ${last}`, async () => {
      const both = client.multi([lock, client.mutex(last)]);
      const db = admins[dialect];
      const refused = () => both.transaction(db, dialect, () => assert.fail("the work was called"));
      await db.query("DELETE FROM pawl_fence");
      const earlier = await client.mutex(last).run((lease) => lease);
      await client.mutex(last).transaction(db, dialect, () => {});

      // lease.fence finds the row that the call has written, with its token and the name of its lock.
      await both.transaction(db, dialect, async (tx, { lease }) => {
        await assert.rejects(earlier.fence(tx, dialect), new RegExp(`has seen ${lease(last).token}\\.`));
      });

      for (const column of ["exclusive", "shared"]) {
        await db.query(`UPDATE pawl_fence SET exclusive = 0, shared = 0`);
        await db.query(`UPDATE pawl_fence SET ${column} = ${2n ** 62n} WHERE resource <> 'k'`);
        await assert.rejects(refused, StaleTokenError, column);
      }
      await db.query("UPDATE pawl_fence SET shared = 0, lock_name = 'another' WHERE resource <> 'k'");
      await assert.rejects(refused, /it belongs to lock "another"/);
    });
  }
}

test("only a once whose work was called counts as a run", async () => {
  const [once, down] = [client.once("job", 3_600_000), pgPool()];
  await down.end();
  await assert.rejects(once.transaction(down, "postgres", () => {}), /after calling end/);
  await assert.rejects(once.transaction(admins.postgres, "postgres", () => Promise.reject(failure)), RangeError);
  await assert.rejects(once.transaction(admins.postgres, "postgres", () => {}), LockHeldError);
});

test("the period of a once counts from its tick", async () => {
  const hour = 3_600_000;
  const once = client.once("late job", 12 * hour, { due: new Date(Date.now() - 5 * hour) });
  await once.transaction(admins.postgres, "postgres", () => {});
  assert.equal(Math.round((await once.holders())[0]!.leftMs! / hour), 6);
});

test("no work starts after a loss", async (t) => {
  const slow = { totalCount: 0, connect: () => lose().then(() => admins.postgres.connect()) };
  const work = t.mock.fn();
  await assert.rejects(lock.transaction(slow, "postgres", work), LockLostError);
  assert.equal(work.mock.callCount(), 0);
});

test("an error of the work costs no connection", async (t) => {
  const db = pgPool();
  t.after(() => db.end());
  const connect = t.mock.fn();
  db.on("connect", connect);
  for (let i = 0; i < 3; i++) await assert.rejects(lock.transaction(db, "postgres", () => Promise.reject(failure)));
  assert.equal(connect.mock.callCount(), 1);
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

  // The other timeouts close the connection, which would crash the process with Drizzle.
  const limited = client.mutex("k", { ttlMs: 30_000, maxHoldMs: 600_000 });
  const { rows } = await limited.transaction(drizzlePostgres(db as never), "postgres", (tx) => tx.execute(SHOW));
  assert.equal(rows[0].limits, "15 5 3 0 10min 90000");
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
    [() => lock.transaction(db, "mysql", work), /the database is PostgreSQL: pass postgres/],
    [() => lock.transaction(admins.mysql, "postgres", work), /the database is MySQL: pass mysql/],
    [() => lock.transaction(knex({ client: "mssql" }), "postgres", work), /the database is mssql/],
    [() => Reflect.apply(lock.transaction, lock, [db, "postgres", work, { waitMs: 0 }]), /takes no options: pass them to mutex or multi/],
    [() => Reflect.apply(client.multi([lock]).transaction, lock, [db, "postgres", work, {}]), /takes no options/],
    [() => client.semaphore("k", 2).transaction(db, "postgres", work), /one holder at a time/],
    [() => client.multi([client.mutex("a"), client.readLock("k")]).transaction(db, "postgres", work), /on "k": the fence admits/],
  ] as const) {
    await assert.rejects(call, { name: "TypeError", message });
  }
  await assert.rejects(client.multi([lock, client.mutex("z".repeat(513))]).transaction(db, "postgres", work), { name: "RangeError", message: /1 to 512 bytes/ });
});

test("a library that pawl does not know well enough is refused before the lock is taken", async (t) => {
  const rival = await client.occupy("k");
  t.after(() => rival.release());
  const impatient = client.mutex("k", { waitMs: 0 });
  const refused = (db: object, dialect: Dialect, message: RegExp) => assert.rejects(impatient.transaction(db, dialect, () => {}), { name: "TypeError", message });
  const without = (db: object, member: string) => new Proxy(db, { get: (target, name) => (name === member ? undefined : Reflect.get(target, name)) });

  // None of these connects before its first statement.
  for (const driver of [require("mysql"), require("mysql2")]) {
    const cluster = driver.createPoolCluster();
    for (const pool of [cluster, cluster.of("*")]) await refused(pool, "mysql", /create it with mysql2\/promise/);
  }
  const [traced, minified] = [require("mysql").createPool(mysql), require("mysql").createPool(mysql)];
  traced.getConnection = (...args: unknown[]) => assert.fail(`getConnection was called with ${args}`);
  minified.constructor = class a {};
  for (const pool of [traced, minified]) await refused(pool, "mysql", /no pool of the package mysql/);

  await refused(drizzleMysql({ query() {} } as never), "mysql", /only from drizzle-orm\/mysql2/);
  await refused(drizzleMysql(admins.mysql), "postgres", /the database is MySQL/);
  await refused(drizzlePostgres(admins.postgres as never), "mysql", /the database is PostgreSQL/);
  await refused(without(drizzlePostgres(admins.postgres as never), "session"), "postgres", /this Drizzle, which lacks session.client/);
  await refused(without(knex({ client: "pg" }), "client"), "postgres", /this Knex, which lacks client.dialect/);
  await refused(without(new Sequelize(mysql), "Sequelize"), "mysql", /this Sequelize, which lacks Transaction.cleanup/);
  await refused(new Kysely({ dialect: new PostgresDialect({ pool: admins.postgres as never }) }), "mysql", /the database is PostgreSQL/);
  await refused({ createQueryRunner() {}, options: { type: "aurora-mysql" } }, "mysql", /only with the type mysql or mariadb/);

  const prisma = { $queryRawUnsafe() {}, $connect() {}, $disconnect() {}, $extends() {} };
  await refused(prisma, "postgres", /this Prisma, which lacks _activeProvider/);
  await refused(without(prisma, "$extends"), "postgres", /an open transaction/);
});

// The oldest mysql2 has no PoolCluster with promises.
if (!process.env.OLDEST) {
  test("a PoolCluster with promises is a pool", async (t) => {
    const cluster = mysqlPromises.createPoolCluster();
    t.after(() => cluster.end());
    cluster.add("primary", { uri: mysql });
    await lock.transaction(cluster.of("primary"), "mysql", (tx) => tx.query(INSERT));
    await lock.transaction(cluster, "mysql", (tx) => tx.query(NEXT));
    assert.equal(await committed("mysql"), 2);
  });
}

test("a work gets a new transaction after a slow fence, if its library limits the time of one", async (t) => {
  // This is what pawl needs of Prisma. prisma7.mts has the real one.
  let transactions = 0;
  const db = {
    _activeProvider: "postgresql", $connect() {}, $disconnect() {}, $extends() {},
    $queryRawUnsafe: (sql: string) => admins.postgres.query(sql),
    $transaction<T>(body: (tx: { $queryRawUnsafe: Send }) => Promise<T>): Promise<T> {
      transactions++;
      return drizzlePostgres(admins.postgres as never).transaction((tx) => body({ $queryRawUnsafe: (sql) => sleep(300).then(() => tx.execute(sql)) }));
    },
  };
  const work = t.mock.fn((tx: { $queryRawUnsafe: Send }) => tx.$queryRawUnsafe(INSERT));
  await lock.transaction(db, "postgres", work);
  assert.deepEqual([transactions, work.mock.callCount(), await committed()], [2, 1, 1]);
});

interface Sqlite {
  exec(sql: string): void;
  prepare(sql: string): { run(): { changes: number } };
  close(): void;
}

const sqlites: Record<string, () => Sqlite> = { "node:sqlite": () => new (require("node:sqlite").DatabaseSync)(":memory:") };
if (!process.env.OLDEST) sqlites["better-sqlite3"] = () => require("better-sqlite3")(sqlite); // An older one needs an install script.

for (const [library, open] of Object.entries(sqlites)) {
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
      ["commits, and throws", lock, () => (db.exec("COMMIT"), assert.fail(failure)), endedBy(failure), 1],
      ["commits, and fails in SQLite", lock, () => db.exec("COMMIT; SELECT absent"), /has ended inside the work/, 1],
      ["rolls back, writes, and throws", lock, () => (db.exec(`ROLLBACK; ${INSERT}`), assert.fail(failure)), endedBy(failure), 1],
      ["is rolled back by SQLite", lock, () => db.exec("INSERT OR ROLLBACK INTO account (rowid) SELECT rowid FROM account"), /UNIQUE constraint failed/, 0],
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
