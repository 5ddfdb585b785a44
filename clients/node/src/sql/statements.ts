// A statement of pawl, and how to read its result or its error.

/** Begins a statement. Otherwise Pgpool may send a SELECT to a standby. */
export const ON_PRIMARY = "/*NO LOAD BALANCE*/";

/** Runs a statement. It returns a promise only if the library is asynchronous. */
export type Send = (sql: string) => unknown;

export interface Executor {
  readonly execute: Send;
  /** The library says that this is not a transaction. Other callers may share its connections. */
  readonly isPool?: boolean;
}

export const FENCE_ADVICE = "pass a Knex, Kysely, Drizzle or TypeORM transaction, a pg, mysql2, node:sqlite or better-sqlite3 connection, " +
  "or a function that runs a statement and returns its rows";

export const returnsRows = (sql: string): boolean => sql.startsWith("SELECT");

/** Checks that `query` is a function, because an ORM may keep its tables under that name. */
export function hasQueryMethod(db: object): db is { query(sql: string): PromiseLike<unknown> } {
  return "query" in db && typeof db.query === "function";
}

/** Sends a statement whose failure is intended, or means only that the transaction has already ended. */
export async function sendQuietly(send: Send, sql: string): Promise<void> {
  try {
    await send(sql);
  } catch {
    // The caller has a better error to report.
  }
}

/** Like findValue, but throws if the result has no value. */
export function valueOf(result: unknown): string {
  const value = findValue(result);
  if (value === undefined) throw new TypeError(`fence got no row: ${FENCE_ADVICE}`);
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
  cause?: WrappedError; // Drizzle, and Sequelize 7
  original?: WrappedError; // Sequelize 6
  meta?: { driverAdapterError?: WrappedError }; // Prisma
  originalCode?: string; // Prisma
}

/** Describes error and each error that it wraps. */
export function failuresOf(error: unknown): Failure[] {
  const chain: WrappedError[] = [];
  let next = error as WrappedError | undefined;
  while (next && !chain.includes(next)) {
    chain.push(next);
    next = next.meta?.driverAdapterError ?? next.cause ?? next.original;
  }
  return chain.map(({ code, originalCode, errno, message }) => ({ state: String(originalCode ?? code), errno, message: String(message) }));
}

export function isMissingSavepoint(error: unknown): boolean {
  return failuresOf(error).some(({ errno, message }) => errno === 1305 || message.includes("no such savepoint"));
}
