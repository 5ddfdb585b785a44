// How a lock's `transaction` begins and commits with each library. The package imports none of them, so it recognizes each
// by its members.
//
// It accepts only objects that give it a new transaction. One that is already open would commit after the release, or never.
import { EventEmitter } from "node:events";

import { Autocommit } from "./autocommit.js";
import { replacing, type Seal } from "./seal.js";
import { executorOf } from "./transactions.js";
import type { Dialect, Transaction } from "../types.js";

/** A transaction that has just begun. */
export interface Begun {
  /** The library's object for the caller's work. */
  tx: unknown;
  /** The object for pawl's own statements. */
  fenced: Transaction;
  /** On MySQL, it is present if the setting will be restored before the connection is reused. */
  autocommit?: Autocommit;
}

type Body<T> = (begun: Begun) => Promise<T>;

export interface Database {
  /** Calls body in a new transaction, and commits unless it fails. */
  transact<T>(body: Body<T>, seal: Seal): PromiseLike<T>;
  /** On PostgreSQL, it runs statements outside the transaction. */
  outside?: Transaction;
  /** The library has no hooks, and all statements of the work pass the seal. */
  isBare?: boolean;
  /** The library crashes the process if the server closes a transaction's connection, unless the application prevents that. */
  crashesOnClose?: boolean;
}

/** A database of node:sqlite or better-sqlite3. */
export interface Sqlite {
  exec(sql: string): unknown;
  prepare(sql: string): { all(): unknown };
}

interface Connection {
  query(sql: string): Promise<unknown>;
}

interface MysqlConnection extends Connection {
  release(): void;
  destroy(): void;
}

type Transact<Tx> = <T>(body: (tx: Tx) => Promise<T>, options?: object) => PromiseLike<T>;

const ADVICE = "To write in your own transaction, or with another library, use lease.fence";

/** Throws a TypeError unless db can begin a transaction in dialect, which is PostgreSQL or MySQL. */
export function databaseOf(db: unknown, dialect: Dialect): Database {
  const has = (name: string): boolean => name in Object(db);
  const isOpen =
    has("rollback") ||
    (db as { isTransaction?: unknown } | undefined)?.isTransaction === true ||
    (has("$queryRawUnsafe") && !(db as { $connect?: unknown }).$connect); // Prisma
  if (isOpen) throw new TypeError(`transaction got a connection or an open transaction: pass the pool or the database. ${ADVICE}`);

  if (has("totalCount")) return pgPool(db as PgPool, dialect);
  if (has("getConnection")) return mysqlPool(db as MysqlPool, dialect);
  if (has("getQueryInterface")) return sequelize(db as Sequelize, dialect);
  if (has("$queryRawUnsafe")) return prisma(db as Prisma, dialect);
  if (has("selectFrom")) return kysely(db as Kysely, dialect);
  if (has("$with")) return drizzle(db as Drizzle, dialect);
  if (has("queryBuilder")) return knex(db as Knex, dialect);
  if (has("createQueryRunner")) return typeOrm(db as DataSource, dialect);
  throw new TypeError(`transaction needs a pool of node-postgres or mysql2, Knex, Kysely, Drizzle, Sequelize, Prisma 7 or a TypeORM DataSource. ${ADVICE}`);
}

/** Throws a TypeError unless db is a synchronous SQLite database. */
export function sqliteOf(db: unknown): Sqlite {
  const has = (name: string): boolean => name in Object(db);
  if (has("exec") && has("prepare") && !has("all")) return db as Sqlite; // sqlite3 has "all", and uses callbacks.
  throw new TypeError(`on SQLite, transaction needs a database of node:sqlite or better-sqlite3. ${ADVICE}`);
}

/** Returns the error of a COMMIT that PostgreSQL has turned into a rollback. */
export function rolledBack(): Error {
  return new Error("a statement has failed after the work had returned, so PostgreSQL has committed nothing. Await every statement");
}

/** Throws a TypeError if server, a library's name for its database, contradicts dialect. An unknown name passes. */
function checkServer(server: unknown, dialect: Dialect): void {
  const name = String(server);
  if (/sqlite|sqljs|mssql|sqlserver|oracle|mongo|db2/i.test(name)) {
    throw new TypeError(`dialect is ${dialect}, but the database is ${name}: transaction takes this library only on PostgreSQL or MySQL`);
  }
  if (dialect !== "postgres" && /postgres|^pg/i.test(name)) throw new TypeError(`dialect is ${dialect}, but the database is PostgreSQL: pass postgres`);
  if (dialect !== "mysql" && /mysql|maria/i.test(name)) throw new TypeError(`dialect is ${dialect}, but the database is MySQL: pass mysql`);
}

interface PgPool extends Connection {
  connect(): Promise<Connection & EventEmitter & { release(destroy: boolean): void }>;
}

function pgPool(pool: PgPool, dialect: Dialect): Database {
  checkServer("postgres", dialect);
  return {
    async transact(body, seal) {
      const client = await pool.connect();
      const ignore = (): void => undefined; // Without a listener, a broken connection crashes the process.
      client.on("error", ignore);

      return await onConnection(client, (begun) => explainingBreakage(client, () => body(begun)), seal, (isBroken) => {
        if (!isBroken) client.off("error", ignore);
        client.release(isBroken);
      });
    },
    outside: pool,
    isBare: true,
  };
}

/**
 * Calls body. If a node-postgres connection breaks between two statements, the second one's error does not say why, so this
 * adds the reason. It changes the error in place, because callers catch the library's type.
 */
async function explainingBreakage<T>(connection: unknown, body: () => Promise<T>): Promise<T> {
  if (!(connection instanceof EventEmitter)) return await body();

  let breakage: Error | undefined;
  const remember = (error: Error): void => void (breakage ??= error);
  connection.on("error", remember);
  try {
    return await body();
  } catch (error) {
    const lacksReason = error instanceof Error && /not queryable|already released/.test(error.message); // The second is TypeORM's.
    if (breakage && lacksReason) {
      Reflect.set(error, "message", `${error.message} (${breakage.message})`);
      Reflect.set(error, "cause", error.cause ?? breakage);
    }
    throw error;
  } finally {
    connection.off("error", remember);
  }
}

interface MysqlPool {
  getConnection(): Promise<MysqlConnection>;
  promise?(): MysqlPool;
}

function mysqlPool(db: MysqlPool, dialect: Dialect): Database {
  checkServer("mysql", dialect);
  const pool = db.promise?.() ?? db;
  return {
    async transact(body, seal) {
      const connection = await pool.getConnection();
      return await onConnection(connection, body, seal, (isBroken) => (isBroken ? connection.destroy() : connection.release()));
    },
  };
}

async function onConnection<T>(connection: Connection, body: Body<T>, seal: Seal, giveBack: (isBroken: boolean) => void): Promise<T> {
  const autocommit = new Autocommit();
  let isBroken = false;
  try {
    await connection.query("BEGIN");
    const result = await body({ tx: seal.connection(connection), fenced: connection, autocommit });
    const { command } = ((await connection.query("COMMIT")) ?? {}) as { command?: string };
    if (command === "ROLLBACK") throw rolledBack();
    return result;
  } catch (error) {
    seal.close();
    // Closing the connection would roll back too, but an ordinary error of the work must not cost a new connection.
    await connection.query("ROLLBACK").catch(() => (isBroken = true));
    throw error;
  } finally {
    isBroken ||= !(await autocommit.restore((sql) => connection.query(sql), true));
    giveBack(isBroken);
  }
}

/** Calls transact, and then finish, which learns whether transact has committed. */
async function finishing<T>(transact: () => PromiseLike<T>, finish: (hasCommitted: boolean) => Promise<void>): Promise<T> {
  let hasCommitted = false;
  try {
    const result = await transact();
    hasCommitted = true;
    return result;
  } finally {
    await finish(hasCommitted);
  }
}

interface Sequelize {
  getDialect?(): string;
  transaction<T>(options: object, body: (tx: SequelizeTransaction) => Promise<T>): PromiseLike<T>;
  query(sql: string, options: object): unknown;
}

/** Only Sequelize 6 has these members. */
interface SequelizeTransaction {
  connection?: MysqlConnection;
  cleanup?: () => void;
}

function sequelize(db: Sequelize, dialect: Dialect): Database {
  checkServer(db.getDialect?.(), dialect);
  const inside = (transaction: SequelizeTransaction | null) => (sql: string) => db.query(sql, { transaction });
  return {
    // Without nestMode, Sequelize 7 would join an enclosing transaction.
    transact: (body) => db.transaction({ nestMode: "separate" }, (tx) => {
      if (dialect === "mysql") return body({ tx, fenced: inside(tx), autocommit: restoredAtCleanup(tx) });
      return explainingBreakage(tx.connection, () => body({ tx, fenced: inside(tx) }));
    }),
    outside: inside(null),
  };
}

/**
 * Sequelize calls cleanup after a successful COMMIT or ROLLBACK, to give the connection back. It can't wait there, but the
 * driver queues the next user's statements behind ours.
 */
function restoredAtCleanup(tx: SequelizeTransaction): Autocommit | undefined {
  const { connection, cleanup } = tx;
  if (!connection || !cleanup) return undefined;

  const autocommit = new Autocommit();
  tx.cleanup = () => {
    tx.cleanup = cleanup;
    void autocommit.restore(executorOf(connection).execute, true).then((isRestored) => isRestored || connection.destroy());
    tx.cleanup();
  };
  return autocommit;
}

interface Prisma {
  _activeProvider?: string;
  $transaction: Transact<Prisma>;
  $queryRawUnsafe(sql: string): unknown;
}

function prisma(db: Prisma, dialect: Dialect): Database {
  const isPostgres = dialect === "postgres" && (db._activeProvider ?? "postgresql") === "postgresql";
  if (!isPostgres) throw new TypeError(`transaction takes Prisma only on PostgreSQL, with the dialect postgres. ${ADVICE}`);

  const inside = (tx: Prisma) => (sql: string) => tx.$queryRawUnsafe(sql);
  return { transact: (body) => db.$transaction((tx) => body({ tx, fenced: inside(tx) })), outside: inside(db) };
}

interface Kysely {
  isTransaction: boolean;
  getExecutor?(): { adapter?: object };
  connection(): { execute: Transact<Kysely> };
  transaction(): { execute: Transact<Transaction> };
  executeQuery(query: object): Promise<unknown>;
}

function kysely(db: Kysely, dialect: Dialect): Database {
  checkServer(db.getExecutor?.().adapter?.constructor.name, dialect);
  if (dialect === "postgres") {
    return { transact: (body) => db.transaction().execute((tx) => body({ tx, fenced: tx })), outside: db, crashesOnClose: true };
  }

  return {
    transact: (body) => db.connection().execute(async (held) => {
      const autocommit = new Autocommit();
      const { execute } = executorOf(held);
      return await finishing(() => held.transaction().execute((tx) => body({ tx, fenced: tx, autocommit })), async (hasCommitted) => {
        // Kysely has no way to close a connection. One that fails twice is broken, and has left its pool.
        if (!(await autocommit.restore(execute, hasCommitted))) await autocommit.restore(execute, hasCommitted);
      });
    }),
  };
}

interface Drizzle {
  $client?: object;
  dialect?: object;
  session?: { client?: MysqlConnection };
  transaction: Transact<Drizzle & Transaction>;
}

/** The connections on which a call through Drizzle has a transaction. */
const busyConnections = new WeakSet<object>();

function drizzle(db: Drizzle, dialect: Dialect): Database {
  checkServer(Reflect.get(db.dialect?.constructor ?? {}, Symbol.for("drizzle:entityKind")), dialect);
  const begin = <T>(body: Body<T>, seal: Seal): PromiseLike<T> =>
    dialect === "mysql" ? onDrizzleMysql(db, body, seal) : db.transaction((tx) => body({ tx: seal.drizzle(tx), fenced: tx }));

  const client = db.$client ?? db.session?.client ?? {};
  const isOneConnection = "escapeIdentifier" in client || "rollback" in client; // node-postgres or mysql2
  return {
    async transact(body, seal) {
      if (!isOneConnection) return await begin(body, seal);

      // Two calls would share one transaction, and each would commit or roll back the other's writes.
      if (busyConnections.has(client)) throw new TypeError("this Drizzle has one connection, which another transaction is using: give it a pool");
      busyConnections.add(client);
      try {
        return await begin(body, seal);
      } finally {
        busyConnections.delete(client);
      }
    },
    outside: db as unknown as Transaction,
    crashesOnClose: true,
  };
}

function onDrizzleMysql<T>(db: Drizzle, body: Body<T>, seal: Seal): Promise<T> {
  const autocommit = new Autocommit();
  let connection: MysqlConnection | undefined;
  let isReleased = false;

  const transact = (): PromiseLike<T> => db.transaction((tx) => {
    const { session } = tx;
    const isMysql2 = session?.client && "rollback" in session.client;
    if (!isMysql2) return body({ tx: seal.drizzle(tx), fenced: tx });

    // On a pool, the transaction has a session of its own, through which Drizzle gives the connection back. Postpone that.
    connection = session.client!;
    if (session !== db.session) session.client = replacing(connection, "release", () => (isReleased = true));
    return body({ tx: seal.drizzle(tx), fenced: tx, autocommit });
  });

  return finishing(transact, async (hasCommitted) => {
    if (!connection) return;
    if (!(await autocommit.restore(executorOf(connection).execute, hasCommitted))) connection.destroy();
    else if (isReleased) connection.release();
  });
}

interface Knex {
  client: { dialect?: string; acquireConnection(): Promise<MysqlConnection>; releaseConnection(connection: unknown): unknown };
  transaction: Transact<Knex & Transaction>;
  raw(sql: string): { connection(connection: unknown): unknown };
}

function knex(db: Knex, dialect: Dialect): Database {
  checkServer(db.client.dialect, dialect);
  if (dialect === "postgres") {
    return {
      // The client of a transaction returns that transaction's connection.
      transact: (body) => db.transaction(async (tx) => explainingBreakage(await tx.client.acquireConnection(), () => body({ tx, fenced: tx }))),
      outside: db as unknown as Transaction,
    };
  }

  return {
    async transact(body) {
      const autocommit = new Autocommit();
      const connection = await db.client.acquireConnection();
      return await finishing(() => db.transaction((tx) => body({ tx, fenced: tx, autocommit }), { connection }), async (hasCommitted) => {
        if (!(await autocommit.restore((sql) => db.raw(sql).connection(connection), hasCommitted))) connection.destroy();
        await db.client.releaseConnection(connection);
      });
    },
  };
}

interface DataSource extends Connection {
  options?: { type?: string };
  createQueryRunner(): QueryRunner;
}

interface QueryRunner {
  isTransactionActive: boolean;
  manager: { transaction: Transact<Connection> };
  query(sql: string, ...rest: unknown[]): Promise<unknown>;
  connect(): Promise<Partial<MysqlConnection>>;
  release(): Promise<void>;
}

function typeOrm(db: DataSource, dialect: Dialect): Database {
  checkServer(db.options?.type, dialect);
  if (dialect === "postgres") {
    return {
      transact(body, seal) {
        const runner = db.createQueryRunner();
        const explained: typeof body = async (begun) => explainingBreakage(await runner.connect(), () => body(begun));
        return finishing(() => onRunner(runner, explained, seal), () => runner.release());
      },
      outside: db,
    };
  }

  return {
    transact(body, seal) {
      const autocommit = new Autocommit();
      const runner = db.createQueryRunner();

      // Restore as early as possible, because subscribers may write through this runner after the transaction.
      const query = runner.query.bind(runner);
      runner.query = async (sql, ...rest) => {
        const result = await query(sql, ...rest);
        if (sql === "COMMIT" || sql === "ROLLBACK") await autocommit.restore(query, true);
        return result;
      };

      return finishing(() => onRunner(runner, (begun) => body({ ...begun, autocommit }), seal), async (hasCommitted) => {
        if (!(await autocommit.restore(query, hasCommitted))) (await runner.connect()).destroy?.();
        await runner.release();
      });
    },
  };
}

/**
 * Calls body in a transaction of runner, and ends that transaction. If a nested one is still open, TypeORM ends only that. It
 * would report a success, and the connection's next user would commit the work, even a failed one.
 */
function onRunner<T>(runner: QueryRunner, body: Body<T>, seal: Seal): Promise<T> {
  return finishing(() => runner.manager.transaction((tx) => body({ tx: seal.typeOrm(tx), fenced: tx })), async (claimsCommit) => {
    if (!runner.isTransactionActive) return;

    seal.close();
    await runner.query("ROLLBACK").catch(() => undefined); // It fails on a broken connection, whose transaction has ended.
    if (claimsCommit) throw new Error("the work has returned inside a nested transaction, so TypeORM has not committed. Await or end that transaction");
  });
}
