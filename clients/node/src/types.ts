/// <reference lib="esnext.disposable" preserve="true" />

export interface ClientOptions {
  /** The login at a pawl serve. A name and a password go into the URL instead. */
  token?: string;
  /** The name that others see. Default host:pid. */
  label?: string;
  /** The content of PEM files: your own authority, and a certificate of the client. */
  tls?: { ca?: string | Uint8Array; cert?: string | Uint8Array; key?: string | Uint8Array };
  /** For the URL of a store: the path of the program pawl, or its name in PATH. Default "pawl". */
  program?: string;
}

export interface LockOptions {
  /** How long the lock outlives a holder that has crashed. Default 30,000. */
  ttlMs?: number;
  /** How long to wait for the lock: 0 tries once. Default Infinity, and 0 for a once. */
  waitMs?: number;
  /** How long after its grant the lock is lost, although it could be renewed. Default Infinity. */
  maxHoldMs?: number;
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
}

/** A request to release a lock. */
export interface Notice {
  /** Who asks. */
  readonly by: string;
  /** The reason, as it was given. */
  readonly why: string;
}

/** A held lock. It is renewed until it is released or lost. */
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
  /** Lets this run of a once not count: the release frees the key for another try in the same period. */
  readonly allowRetry: () => void;
  /**
   * Releases the lock, and rejects with LockLostError if it was lost before. It may be called twice.
   * If no server answers, it emits a warning, and the lock ends with its TTL.
   */
  readonly release: () => Promise<void>;
}
