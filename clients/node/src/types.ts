/// <reference lib="esnext.disposable" preserve="true" />

export interface ClientOptions {
  /** The login at a pawl serve. A name and a password go into the URL instead. */
  token?: string;
  /** The name that others see. Default host:pid. */
  label?: string;
  /** The content of PEM files: your own authority, and a certificate of the client. */
  tls?: { ca?: string | Uint8Array; cert?: string | Uint8Array; key?: string | Uint8Array };
  /** For the URL of a store: the path of the program pawl, or its name in PATH. Default: that of the package for this system, or else "pawl". */
  program?: string;
  /**
   * How long an acquire whose wait is over, and a release, repeat a request that has failed: 0 sends it once.
   * Default 5,000 for an acquire, and 15,000 for a release. Renewals ignore it.
   */
  retryMs?: number;
}

export interface LockOptions {
  /** How long the lock outlives a holder that has crashed. Default 30,000. */
  ttlMs?: number;
  /** How long to wait for the lock: 0 tries once. Default Infinity, and 0 for a once. */
  waitMs?: number;
  /** How long after its grant the lock is lost, although it could be renewed. Default Infinity. */
  maxHoldMs?: number;
  /** If false, only lease.renew() restarts the TTL, so a holder that hangs loses its lock. Default true. */
  autoRenew?: boolean;
  /** Ends the wait. It has no effect on a granted lock. */
  signal?: AbortSignal;
}

/**
 * A lock has no state: each call gets a lease of its own. It is not reentrant.
 * The options of a call replace those of the lock, but either signal ends the wait.
 */
export interface Lock {
  /** Calls work while it holds the lock. Rejects with LockLostError if the lock was lost meanwhile. */
  run<T>(work: (lease: Lease) => T | PromiseLike<T>, options?: LockOptions): Promise<T>;
  /** Rejects with LockHeldError after the wait. You release the lease, which keeps no process alive. */
  acquire(options?: LockOptions): Promise<Lease>;
  /** Asks the store whether the holders of the key leave no room for this lock. The answer may be out of date. */
  locked(): Promise<boolean>;
}

/** These apply to all locks together. Each lock keeps its own options too. */
export interface MultiOptions {
  waitMs?: number;
  signal?: AbortSignal;
  /** false turns off the automatic renewal of all locks. Otherwise each keeps its own setting. */
  autoRenew?: boolean;
}

/** Several locks as one. After an error of the wait, none is held. */
export interface Multi {
  run<T>(work: (leases: MultiLease) => T | PromiseLike<T>, options?: MultiOptions): Promise<T>;
  acquire(options?: MultiOptions): Promise<MultiLease>;
}

/** The leases of a Multi. check, renew, allowRetry and release act on all of them. */
export interface MultiLease extends AsyncDisposable {
  /** In the order of their keys. */
  readonly leases: readonly Lease[];
  readonly lease: (key: string) => Lease;
  /** Is aborted when one lock is lost. The others are held until the release. */
  readonly signal: AbortSignal;
  readonly check: () => void;
  readonly renew: () => Promise<void>;
  readonly allowRetry: () => void;
  readonly release: () => Promise<void>;
}

/** The leader is the holder of the mutex of a key. */
export interface Election {
  /**
   * Calls work whenever this candidate leads. work must end at once when the signal of its lease is aborted.
   * If work ends while it still leads, run releases the lock, and ends as work did. It waits out an outage
   * of the store. The signal in options ends the candidacy, but not the work.
   */
  run<T>(work: (lease: Lease) => T | PromiseLike<T>, options?: { signal?: AbortSignal }): Promise<T>;
  /** Asks the store who leads. A later leader has a greater token. */
  leader(): Promise<Holder | undefined>;
}

/** Somebody who holds a lock. */
export interface Holder {
  /** The name of its client, by default host:pid. It is empty for a lock of another library. */
  readonly label: string;
  /** Its fencing token, if it has one and the store tells it. */
  readonly token?: bigint;
  /** The time until its lock ends unless it is renewed, if that is known. */
  readonly leftMs?: number;
}

export type Dialect = "postgres" | "mysql" | "sqlite";

/** A connection with an open transaction, or a function that runs a statement in one and returns its rows. */
export type Transaction =
  | { query(sql: string): PromiseLike<unknown> }
  | { promise(): Transaction }
  | { exec(sql: string): unknown; prepare(sql: string): { all(): unknown } }
  | ((sql: string) => unknown);

/** A request to release a lock. */
export interface Notice {
  /** Who asks. */
  readonly by: string;
  /** The reason, as it was given. */
  readonly why: string;
}

/** A held lock. It is renewed until it is released or lost, unless autoRenew is false. */
export interface Lease extends AsyncDisposable {
  readonly key: string;
  /** The fencing token. Send it with each write. */
  readonly token: bigint;
  /** Is aborted with a LockLostError when the lock is lost. A release does not abort it. */
  readonly signal: AbortSignal;
  /** The last request to release, which a renewal has brought. The lease goes on: you decide when to release. */
  readonly notice?: Notice;
  /** Is aborted when the first request to release arrives. */
  readonly noticeSignal: AbortSignal;
  /** Throws LockLostError unless the lock is held now. It reads the clock, and sends no request. */
  readonly check: () => void;
  /**
   * Restarts the TTL, counted from when the request is sent. Rejects with LockLostError if the lease has ended.
   * It sends one request. After any other error the lease lasts as long as before, and you can try again.
   */
  readonly renew: () => Promise<void>;
  /** Lets this run of a once not count: the release frees the key for another try in the same period. */
  readonly allowRetry: () => void;
  /**
   * Ends the lease here, and returns a handle with which another process resumes it within the TTL.
   * It renews the lock first. After an UnavailableError the lease goes on here.
   */
  readonly detach: () => Promise<string>;
  /**
   * Guards a transaction: fails with StaleTokenError if a later holder has written. Call it before the first
   * read or write, and roll back after any error. resource names what the lock protects, by default the key.
   * With a synchronous driver it throws at once, so it needs no await.
   */
  readonly fence: (transaction: Transaction, dialect: Dialect, resource?: string) => Promise<void>;
  /**
   * Releases the lock, and rejects with LockLostError if it was lost before. It may be called twice.
   * If no server answers, it emits a warning, and the lock ends with its TTL.
   */
  readonly release: () => Promise<void>;
}
