// How fence runs a statement with each driver and ORM, and reads its result or its error.
// The package imports none of them, so it recognizes each by its public methods.
import type { Transaction } from "../types.js";

/** Begins a statement. Otherwise Pgpool may send a SELECT to a standby. */
export const ON_PRIMARY = "/*NO LOAD BALANCE*/";

export interface Executor {
  /** Returns a promise only if the library is asynchronous. */
  readonly execute: (sql: string) => unknown;
  /** The library says that this is not a transaction. Other callers may share its connections. */
  readonly isPool?: boolean;
}

interface Knex {
  readonly isTransaction?: boolean;
  raw(sql: string): unknown;
}

const ADVICE = "pass a Knex, Kysely, Drizzle or TypeORM transaction, a pg, mysql2, node:sqlite or better-sqlite3 connection, " +
  "or a function that runs a statement and returns its rows";
const PRISMA_8_ADVICE = "with Prisma 8, pass " +
  '(sql) => tx.query(tx.raw.sql(Object.assign([sql], { raw: [sql] })).returnsRow({ mark: "pg/text@1" }).build())';

export function executorOf(db: Transaction): Executor {
  if (isKnex(db)) return { execute: (sql) => db.raw(sql), isPool: !db.isTransaction };
  if (typeof db === "function") return { execute: db };
  if ("promise" in db) return executorOf(db.promise());
  if (isPrisma8(db)) throw new TypeError(`fence does not know this driver: ${PRISMA_8_ADVICE}`);
  if (hasQueryMethod(db)) return { execute: (sql) => db.query(sql) };
  if ("prepare" in db && !("all" in db)) { // Exclude sqlite3, which has "all" and uses callbacks.
    return { execute: (sql) => (returnsRows(sql) ? db.prepare(sql).all() : db.exec(sql)) };
  }
  if ("executeQuery" in db) return { execute: (sql) => db.executeQuery(compiledQuery(sql)), isPool: !db.isTransaction };
  if ("$with" in db) { // Drizzle
    if ("execute" in db) return { execute: (sql) => db.execute(sql) };
    return { execute: (sql) => (returnsRows(sql) ? db.all(sql) : db.run(sql)) };
  }
  throw new TypeError(`fence does not know this driver: ${adviceFor(db)}`);
}

const isKnex = (db: unknown): db is Knex => typeof db === "function" && "raw" in db && "queryBuilder" in db;
const returnsRows = (sql: string): boolean => sql.startsWith("SELECT");

/** Detects Prisma 8, whose `query` does not take a string, and would fail with an unhelpful error. */
function isPrisma8(db: object): boolean {
  return hasQueryMethod(db) && typeof (db as { raw?: { sql?: unknown } }).raw?.sql === "function";
}

/** Checks that `query` is a function, because Drizzle's `query` is an object that holds its tables. */
function hasQueryMethod(db: object): db is { query(sql: string): PromiseLike<unknown> } {
  return "query" in db && typeof db.query === "function";
}

/** Returns sql as a value of Kysely's interface CompiledQuery. */
function compiledQuery(sql: string): object {
  return { sql, parameters: [], query: { kind: "RawNode", sqlFragments: [sql], parameters: [] }, queryId: { queryId: "pawl_fence" } };
}

function adviceFor(db: object): string {
  if ("afterCommit" in db) return "with Sequelize, pass (sql) => sequelize.query(sql, { transaction })";
  if ("$queryRawUnsafe" in db) return "with Prisma, pass (sql) => tx.$queryRawUnsafe(sql)";
  return ADVICE;
}

/** Like findValue, but throws if the result has no value. */
export function valueOf(result: unknown): string {
  const value = findValue(result);
  if (value === undefined) throw new TypeError(`fence got no row: ${ADVICE}`);
  return value;
}

/** Returns the only value of a result: rows, pg's { rows }, or mysql2's [rows, fields]. */
export function findValue(result: unknown): string | undefined {
  let value = (result as { rows?: unknown } | undefined)?.rows ?? result;
  while (Array.isArray(value)) value = value[0];
  if (value && typeof value === "object" && !Buffer.isBuffer(value)) value = Object.values(value)[0];
  return typeof value === "string" || Buffer.isBuffer(value) ? value.toString() : undefined;
}

/** Reports whether pg-promise's `none` has run a statement, and then rejected its rows. */
export function isUnexpectedRow(error: unknown): boolean {
  return (error as Error | undefined)?.name === "QueryResultError";
}

/** What a database says in an error: PostgreSQL's SQLSTATE, MySQL's number, or SQLite's message. */
export interface Failure {
  readonly state: string;
  readonly errno?: number;
  readonly message: string;
}

interface WrappedError extends NodeJS.ErrnoException {
  cause?: WrappedError; // Drizzle
  original?: WrappedError; // Sequelize
  meta?: { driverAdapterError?: WrappedError }; // Prisma
  originalCode?: string; // Prisma
}

/** Describes error and each error that it wraps. */
export function failuresOf(error: unknown): Failure[] {
  const chain: WrappedError[] = [];
  let next = error as WrappedError | undefined;
  while (next && !chain.includes(next)) {
    chain.push(next);
    next = next.original ?? next.meta?.driverAdapterError ?? next.cause;
  }
  return chain.map(({ code, originalCode, errno, message }) => ({ state: String(originalCode ?? code), errno, message: String(message) }));
}
