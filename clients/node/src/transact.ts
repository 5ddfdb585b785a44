// A lock and a fenced transaction in one call.
//
// Success means committed: a last statement proves that the fenced transaction is still open and has not failed.
// A PawlError means not committed: once the commit begins, a loss does not become an error.
import { types } from "node:util";

import { type Database, databaseOf, type Sqlite, sqliteOf } from "./databases.js";
import { PawlError } from "./errors.js";
import { checkDialect } from "./fence.js";
import type { RenewedLease } from "./lease.js";
import { setKeepalives, setTimeouts } from "./limits.js";
import { Leases } from "./multi.js";
import { within } from "./nesting.js";
import { checkWork, refuseLazyResult, run, settle } from "./run.js";
import { executorOf, failuresOf, findValue } from "./transactions.js";
import type { Dialect, Transaction } from "./types.js";

const ON_PRIMARY = "/*NO LOAD BALANCE*/"; // Otherwise Pgpool may send a SELECT to a standby.

type Held = RenewedLease | Leases;
type Work<T> = (tx: never, held: never) => T | PromiseLike<T>;

/** What a transaction needs to know of each of its locks. */
interface Member {
  key: string;
  shares: number;
  usual: { ttlMs: number; maxHoldMs: number };
}

const SYNCHRONOUS = "on SQLite the work must be synchronous, because other callers share the connection while it awaits";

export async function transact<T>(acquire: () => Promise<Held>, members: Member[], db: unknown, dialect: Dialect, work: Work<T>): Promise<T> {
  if (typeof work !== "function") throw new TypeError('transaction needs three arguments: write transaction(db, "postgres", work)');
  checkWork(work);
  checkDialect(dialect);
  const share = members.find(({ shares }) => shares > 1);
  if (share) throw new TypeError(`transaction on ${JSON.stringify(share.key)}: the fence admits one holder at a time, so use a mutex or a write lock`);
  if (dialect === "sqlite" && types.isAsyncFunction(work)) throw new TypeError(SYNCHRONOUS);
  const target = dialect === "sqlite" ? sqliteOf(db) : databaseOf(db);

  let call: Call<T> | undefined;
  let outcome: Promise<T> | undefined;
  try {
    await run(acquire, async (held) => {
      call = new Call(held, members, dialect, work);
      await (outcome = call.run(target));
    });
  } catch (error) {
    // run reports a loss instead of any other outcome, which would deny a commit.
    if (!call?.mayBeCommitted) throw error;
  }
  return await outcome!;
}

/** One transaction, under locks that are already held. */
class Call<T> {
  /** The commit has begun, or the transaction has ended inside the work. */
  mayBeCommitted = false;
  #workCalled = false;
  readonly #leases: readonly RenewedLease[];
  readonly #what: string;
  // A setting or a savepoint with this name disappears when its transaction ends, which reveals an early commit or rollback.
  // The token tells it from that of another call, in case the two share a connection.
  readonly #canary: string;

  constructor(private readonly held: Held, private readonly members: Member[], private readonly dialect: Dialect, private readonly work: Work<T>) {
    this.#leases = held instanceof Leases ? held.leases : [held];
    this.#what = `transaction on ${members.map(({ key }) => JSON.stringify(key)).join(", ")}`;
    this.#canary = `pawl_fence_${this.#leases[0]?.token}`;
  }

  async run(target: Database | Sqlite): Promise<T> {
    try {
      return this.dialect === "sqlite" ? this.#runOnSqlite(target as Sqlite) : await this.#runOn(target as Database);
    } catch (cause) {
      if (!this.mayBeCommitted || !(cause instanceof PawlError)) throw cause;
      // An ORM's commit hook has used a lock, and its PawlError would mean "not committed".
      throw new Error(`${this.#what}: a commit hook has failed, and the transaction may be committed. Check the data before you retry`, { cause });
    } finally {
      if (!this.#workCalled) this.held.allowRetry(); // A once job has not run.
    }
  }

  async #runOn(database: Database): Promise<T> {
    let body: Promise<T> | undefined;
    try {
      // The library may call back from outside of this call's async stack, where the deadlock check would not find the run.
      await database.transact((tx, fenced) => (body = within(this.#leases, () => this.#fenceAndWork(database, tx, fenced))));
    } catch (error) {
      await body; // Prefer the body's error, which some libraries replace with that of a failed rollback.
      throw error;
    }

    // Knex settles as soon as the work commits or rolls back by itself. The body then fails at its last statement.
    this.mayBeCommitted = true;
    return await body!;
  }

  async #fenceAndWork(database: Database, tx: unknown, fenced: Transaction): Promise<T> {
    const { execute } = executorOf(fenced);
    if (this.dialect === "postgres") await execute(this.#markAndLimit(database));
    for (const lease of this.#leases) await lease.fence(fenced, this.dialect); // They are sorted, so two calls can't deadlock here.
    if (this.dialect === "mysql") await execute(`SAVEPOINT ${this.#canary}`);

    const result = await this.#callWork(tx);
    if (Array.isArray(result)) await settleOrThrow(result);
    else refuseLazyResult(result);

    // After a failed statement, PostgreSQL rejects this one, whereas COMMIT would silently roll back.
    if (this.dialect === "postgres") {
      const canary = findValue(await execute(`${ON_PRIMARY} SELECT current_setting('pawl.fenced', true) AS mark`));
      if (canary !== this.#canary) throw this.#endedEarly();
    } else {
      await Promise.resolve(execute(`RELEASE SAVEPOINT ${this.#canary}`)).catch((error: unknown) => this.#rethrowOfRelease(error));
    }

    this.#beginCommit();
    return result;
  }

  /** Runs the whole transaction without an await, so that no other caller can use the connection in the meantime. */
  #runOnSqlite(db: Sqlite): T {
    db.exec("BEGIN IMMEDIATE");
    try {
      for (const lease of this.#leases) void lease.fence(db, "sqlite");
      db.exec(`SAVEPOINT ${this.#canary}`);

      const result = this.#callWork(db);
      const values: unknown[] = Array.isArray(result) ? result : [result];
      if (Array.prototype.some.call(values, isThenable)) throw new TypeError(SYNCHRONOUS);
      refuseLazyResult(result);

      try {
        db.exec(`RELEASE SAVEPOINT ${this.#canary}`);
      } catch (error) {
        this.#rethrowOfRelease(error);
      }

      this.#beginCommit();
      db.exec("COMMIT");
      return result as T;
    } catch (error) {
      rollBackIfOpen(db);
      throw error;
    }
  }

  /** Returns the first statement on PostgreSQL. Its canary is a setting, because a savepoint would cost a subtransaction. */
  #markAndLimit({ crashesOnClose }: Database): string {
    const ttlMs = this.members.reduce((longest, { usual }) => Math.max(longest, usual.ttlMs), 0);
    const maxHoldMs = this.members.reduce((shortest, { usual }) => Math.min(shortest, usual.maxHoldMs), Infinity);
    const timeouts = setTimeouts(crashesOnClose ? Infinity : maxHoldMs, ttlMs);
    return `${ON_PRIMARY} SELECT set_config('pawl.fenced', '${this.#canary}', true) || ${setKeepalives(ttlMs)} || ${timeouts} AS mark`;
  }

  #callWork(tx: unknown): T | PromiseLike<T> {
    this.held.check(); // The wait for a connection, or for the fence's row, may have outlasted the lease.
    this.#workCalled = true;
    return this.work(tx as never, this.held as never);
  }

  /** Throws if a lock is lost. A later loss is harmless, because the next holder's fence waits for this commit. */
  #beginCommit(): void {
    this.held.check();
    this.mayBeCommitted = true;
  }

  #rethrowOfRelease(error: unknown): never {
    const isGone = failuresOf(error).some(({ errno, message }) => errno === 1305 || message.includes("no such savepoint"));
    throw isGone ? this.#endedEarly(error) : error;
  }

  #endedEarly(cause?: unknown): Error {
    this.mayBeCommitted = true;
    const advice = "Don't commit or roll back there, and don't continue after a database error";
    return new Error(`${this.#what}: the transaction has ended inside the work, so some of its writes may be committed. ${advice}`, { cause });
  }
}

/** Waits for the promises among items, and throws if one is rejected, so that the transaction is rolled back. */
async function settleOrThrow(items: unknown[]): Promise<void> {
  for (const rejected of await settle(items)) await rejected;

  // A query builder runs only when it is awaited, so the transaction would commit without its write.
  if (Array.prototype.some.call(items, (item) => isThenable(item) && !types.isPromise(item))) {
    throw new TypeError("the work returned an array with a query that may not have run: return Promise.all(queries)");
  }
}

function isThenable(value: unknown): boolean {
  return typeof (value as { then?: unknown } | null | undefined)?.then === "function";
}

function rollBackIfOpen(db: Sqlite): void {
  try {
    db.exec("ROLLBACK");
  } catch {
    // The work or SQLite itself has ended the transaction, and the caller gets the error that says so.
  }
}
