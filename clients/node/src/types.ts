/// <reference lib="esnext.disposable" preserve="true" />

export interface ClientOptions {
  /** The login. A name and a password go into the URL instead. */
  token?: string;
  /** The name that others see. Default host:pid. */
  label?: string;
  /** The content of PEM files: your own authority, and a certificate of the client. */
  tls?: { ca?: string | Uint8Array; cert?: string | Uint8Array; key?: string | Uint8Array };
}

export interface LockOptions {
  /** How long the lock outlives a holder that has crashed. Default 30,000. */
  ttlMs?: number;
  /** How long to wait for the lock: 0 tries once. Default Infinity, and 0 for a once. */
  waitMs?: number;
  /** Ends the wait. It has no effect on a granted lock. */
  signal?: AbortSignal;
}

/** A lock has no state: each call gets a lease of its own. It is not reentrant. */
export interface Lock {
  /** Calls work while it holds the lock. Rejects with LockLostError if the lock was lost meanwhile. */
  run<T>(work: (lease: Lease) => T | PromiseLike<T>): Promise<T>;
  /** Rejects with LockHeldError after the wait. You release the lease, which keeps no process alive. */
  acquire(): Promise<Lease>;
}

/** A held lock. It is renewed until it is released or lost. */
export interface Lease extends AsyncDisposable {
  readonly key: string;
  /** The fencing token. Send it with each write. */
  readonly token: bigint;
  /** Is aborted with a LockLostError when the lock is lost. A release does not abort it. */
  readonly signal: AbortSignal;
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
