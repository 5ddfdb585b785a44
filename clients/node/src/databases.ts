// How a lock's `transaction` begins and commits with each library. The package imports none of them, so it recognizes each
// by its public members.
//
// It accepts only objects that give it a new transaction. One that is already open would commit after the release, or never.
import type { Transaction } from "./types.js";

/** The body of a transaction. It gets the library's object for the caller's work, and the one for `lease.fence`. */
type Body<T> = (tx: unknown, fenced: Transaction) => Promise<T>;

export interface Database {
  /** Calls body in a new transaction, and commits unless it fails. */
  transact<T>(body: Body<T>): PromiseLike<T>;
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

interface PgPool {
  connect(): Promise<Connection & NodeJS.EventEmitter & { release(destroy: boolean): void }>;
}

interface MysqlPool {
  getConnection(): Promise<Connection & { release(): void; destroy(): void }>;
}

type Transact = <T>(body: (tx: Transaction) => Promise<T>) => PromiseLike<T>;

const ADVICE = "To write in your own transaction, or with another library, use lease.fence";

/** Throws a TypeError unless db can begin a transaction on PostgreSQL or MySQL. */
export function databaseOf(db: unknown): Database {
  const has = (name: string): boolean => name in Object(db);
  const isOpen = has("rollback") || (db as { isTransaction?: unknown } | undefined)?.isTransaction === true;
  if (isOpen) throw new TypeError(`transaction got a connection or an open transaction: pass the pool or the database. ${ADVICE}`);

  if (has("totalCount")) return { transact: (body) => onPgPool(db as PgPool, body) };
  if (has("getConnection")) {
    const pool = has("promise") ? (db as { promise(): MysqlPool }).promise() : (db as MysqlPool);
    return { transact: (body) => onMysqlPool(pool, body) };
  }
  if (has("getQueryInterface")) { // Sequelize
    const sequelize = db as { transaction: Transact; query(sql: string, options: object): unknown };
    return { transact: (body) => sequelize.transaction((transaction) => body(transaction, (sql) => sequelize.query(sql, { transaction }))) };
  }
  if (has("selectFrom")) { // Kysely
    const kysely = db as { transaction(): { execute: Transact } };
    return { transact: (body) => kysely.transaction().execute((tx) => body(tx, tx)), crashesOnClose: true };
  }

  const [isDrizzle, isKnex, isTypeOrm] = [has("$with"), has("queryBuilder"), has("createQueryRunner")];
  if (isDrizzle || isKnex || isTypeOrm) {
    return { transact: (body) => (db as { transaction: Transact }).transaction((tx) => body(tx, tx)), crashesOnClose: isDrizzle };
  }
  throw new TypeError(`transaction needs a pool of node-postgres or mysql2, Knex, Kysely, Drizzle, Sequelize or a TypeORM DataSource. ${ADVICE}`);
}

/** Throws a TypeError unless db is a synchronous SQLite database. */
export function sqliteOf(db: unknown): Sqlite {
  const has = (name: string): boolean => name in Object(db);
  if (has("exec") && has("prepare") && !has("all")) return db as Sqlite; // sqlite3 has "all", and uses callbacks.
  throw new TypeError(`on SQLite, transaction needs a database of node:sqlite or better-sqlite3. ${ADVICE}`);
}

async function onPgPool<T>(pool: PgPool, body: Body<T>): Promise<T> {
  const client = await pool.connect();
  const ignore = (): void => undefined; // Without a listener, a broken connection crashes the process. The next query reports it.
  client.on("error", ignore);

  return await onConnection(client, body, (isBroken) => {
    if (!isBroken) client.off("error", ignore);
    client.release(isBroken);
  });
}

async function onMysqlPool<T>(pool: MysqlPool, body: Body<T>): Promise<T> {
  const connection = await pool.getConnection();
  return await onConnection(connection, body, (isBroken) => (isBroken ? connection.destroy() : connection.release()));
}

async function onConnection<T>(connection: Connection, body: Body<T>, giveBack: (isBroken: boolean) => void): Promise<T> {
  let isBroken = false;
  try {
    await connection.query("BEGIN");
    const result = await body(connection, connection);
    await connection.query("COMMIT");
    return result;
  } catch (error) {
    // Closing the connection would roll back too, but an ordinary error of the work must not cost a new connection.
    await connection.query("ROLLBACK").catch(() => (isBroken = true));
    throw error;
  } finally {
    giveBack(isBroken);
  }
}
