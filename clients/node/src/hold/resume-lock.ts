// Keeps two processes from resuming one handle.
//
// Both would send the same claim ID, so the store can't tell them apart. resume therefore first acquires a resume lock: an
// ordinary mutex, whose key is derived from the claim, as in resumelock.go. Each renewal of the lease renews the resume
// lock first, so the lease never outlasts it.
//
// The resume lock is released only when this process can no longer affect the claim. If the claim's release may still be in
// flight, the resume lock is left to expire, or that release could end the next resumed lease.
import { createHash } from "node:crypto";

import { LockHeldError, UnavailableError, withHolder } from "../errors.js";
import type { Server } from "../requests/server.js";
import type { ParsedHandle } from "../rules/handle.js";
import type { Cancellation } from "../runtime/cancellation.js";
import { newId } from "../runtime/claim-id.js";
import { clamp } from "../runtime/clock.js";
import { GoneError, isDenial, LoginError } from "../store/protocol.js";
import type { Answers, Handle, Requests } from "../store/store.js";

const RELEASE_TIMEOUT = 1000;
const PAUSED_TIMEOUT = 5000;

/** The resume lock of one call of resume. It does nothing if the store will never grant it. */
export class ResumeLock {
  readonly #server: Server;
  readonly #lockKey: string;
  readonly #claim: Requests["acquire"];
  #isPossible: boolean;
  #mayBeStored = false;
  #handle?: Handle;

  constructor(server: Server, { key, id, ttlMs }: ParsedHandle, label: string) {
    this.#server = server;
    this.#lockKey = key;
    // A digest, because the claim ID is a secret, and the key may be as long as the store allows.
    const digest = createHash("sha256").update(`${id}\n${key}`).digest("hex");
    this.#claim = { key: `pawl-resumed/${digest.slice(0, 32)}`, id: newId(), label, ttl_ms: ttlMs, wait_ms: 0 };
    this.#isPossible = id !== "" && ttlMs > 0; // Otherwise the store rejects the handle.
  }

  /** Tries once, unless the resume lock is held already. After an UnavailableError, try again or call release. */
  async acquire(timeoutMs: number, signal: Cancellation): Promise<void> {
    if (this.#handle || !this.#isPossible) return;

    const what = `resume ${JSON.stringify(this.#lockKey)}`;
    try {
      this.#mayBeStored = true;
      this.#handle = (await this.#server.post("acquire", this.#claim.key, this.#claim, timeoutMs, signal)).handle;
    } catch (error) {
      signal.throwIfAborted(); // The outcome is unknown, whatever the error.
      if (error instanceof GoneError) { // An earlier try was granted, and has expired.
        this.#claim.id = newId();
        throw new UnavailableError(`${what}: the response arrived too late`);
      }
      if (error instanceof UnavailableError && !isDenial(error)) throw error;

      this.#mayBeStored = false;
      if (error instanceof LoginError) throw error;
      if (error instanceof LockHeldError) {
        const who = error.holder?.label ? ` by ${error.holder.label}` : "";
        const advice = "If that process has died, wait until the lock expires, and acquire it again";
        throw withHolder(new LockHeldError(`${what}: the handle is already resumed${who}. ${advice}`), error.holder);
      }
      this.#isPossible = false;
    }
  }

  /**
   * Keeps the lock alive while a pause of Redis refuses the resume lock. It rejects with GoneError if the lock is lost.
   *
   * If another process has the resume lock, the lock must expire with it. Otherwise that process could freeze, and both would
   * write with one token.
   */
  async renewLockIfFree(request: Requests["renew"], signal: Cancellation): Promise<void> {
    const timeoutMs = clamp(this.#claim.ttl_ms / 3, RELEASE_TIMEOUT, PAUSED_TIMEOUT);
    try {
      const { holders } = await this.#server.post("lock", this.#claim.key, undefined, timeoutMs, signal);
      if (holders.length === 0) await this.#server.post("renew", this.#lockKey, request, timeoutMs, signal);
    } catch (error) {
      if (error instanceof GoneError) throw error; // After any other error, the next call tries again.
    }
  }

  /**
   * Renews the resume lock and then the lock, within timeoutMs, and returns the lock's response. A lost resume lock rejects with
   * GoneError too, because another process can then resume the handle.
   */
  async renewBefore(request: Requests["renew"], timeoutMs: number, signal?: Cancellation): Promise<Answers["renew"]> {
    if (!this.#handle) return await this.#server.post("renew", this.#lockKey, request, timeoutMs, signal);

    const ownRenewal = this.#server.post("renew", this.#claim.key, { handle: this.#handle }, timeoutMs / 2, signal);
    const own = await ownRenewal.catch((error: unknown) => {
      if (!(error instanceof GoneError)) throw error;

      const what = `lock ${JSON.stringify(this.#lockKey)} is lost`;
      const why = `${what}, because the resume lock of its resumed handle is: ${error.message}`;
      throw new GoneError(why, error.reason, false);
    });

    const answer = await this.#server.post("renew", this.#lockKey, request, timeoutMs / 2, signal);
    return { ...answer, left_ms: Math.min(answer.left_ms, own.left_ms) };
  }

  /** Releases or withdraws the resume lock. After a failure it expires by its TTL. */
  async release(): Promise<void> {
    if (!this.#mayBeStored) return;
    this.#mayBeStored = false;

    const { key } = this.#claim;
    const sent = this.#handle
      ? this.#server.post("release", key, { handle: this.#handle, retry: false }, RELEASE_TIMEOUT)
      : this.#server.post("withdraw", key, this.#claim, RELEASE_TIMEOUT);
    await sent.catch(() => undefined);
  }
}
