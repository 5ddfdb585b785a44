import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

import { clamp, jitter, stopwatch, type Stopwatch } from "./clock.js";
import { LockLostError, UnavailableError } from "./errors.js";
import { GoneError, type Grant, mayHaveArrived, type Server } from "./server.js";
import type { Lease, Notice } from "./types.js";

const TICK = 500; // Timers stand still while the machine is suspended, so none is longer.
const RELEASE_FOR = 15_000;
const RELEASE_TIMEOUT = 5000;

/** Returns the time until a loss is told. The rest of leftMs is for the work to stop. */
export function usable(leftMs: number): number {
  return leftMs - Math.min(leftMs / 10, 1000);
}

/** A granted lock: its deadline, its renewals and its release. */
export class RenewedLease implements Lease {
  readonly token: bigint;
  readonly signal: AbortSignal;
  readonly noticeSignal: AbortSignal;
  notice?: Notice;
  readonly #server: Server;
  readonly #handle: string;
  readonly #span: number;
  readonly #maxHoldMs: number;
  readonly #limit: number;
  readonly #noticed = new AbortController();
  readonly #lost = new AbortController();
  readonly #renewals = new AbortController();
  readonly #now: Stopwatch;
  #end: number;
  #due: number;
  #timer?: NodeJS.Timeout;
  #trouble?: string; // of the last renewal
  #error?: LockLostError;
  #released?: Promise<void>;
  #retry = false;

  /** sinceSent was started before the request that brought grant. */
  constructor(server: Server, readonly key: string, grant: Grant, sinceSent: Stopwatch, maxHoldMs: number) {
    this.token = grant.token;
    this.#server = server;
    this.#handle = grant.handle;
    this.#span = usable(grant.left_ms);
    this.#now = sinceSent;
    this.#maxHoldMs = maxHoldMs;
    this.#limit = grant.waited_ms + maxHoldMs;
    this.noticeSignal = this.#noticed.signal;
    this.#end = grant.waited_ms + this.#span;
    this.#due = grant.waited_ms + this.#span / 3;
    // No timer fires while the work blocks the event loop, so the signal reads the clock when it is asked.
    this.signal = Object.defineProperties(this.#lost.signal, {
      aborted: { get: () => this.#loss() !== undefined },
      throwIfAborted: { value: () => this.#throwIfLost() },
    });
    server.onClose.add(this.#close);
    this.#keep();
  }

  readonly check = (): void => {
    this.#throwIfLost();
    if (this.#released) throw new LockLostError(`lock ${JSON.stringify(this.key)} was released: acquire it again`);
  };

  readonly allowRetry = (): void => {
    this.#retry = true;
  };

  readonly release = async (): Promise<void> => {
    this.#loss();
    await (this.#released ??= this.#sendRelease().finally(() => this.#server.onClose.delete(this.#close)));
    this.#throwIfLost();
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  readonly #close = (): Promise<void> => {
    if (!this.#released) this.#lose(`lock ${JSON.stringify(this.key)} is lost, because its client was closed`);
    return this.release();
  };

  async #sendRelease(): Promise<void> {
    clearTimeout(this.#timer);
    this.#renewals.abort();
    const body = { handle: this.#handle, retry: this.#retry };
    if (this.#error) {
      // A late renewal may have kept the claim.
      await this.#server.post("release", this.key, body, 1000).catch(() => undefined);
      return;
    }
    const elapsed = stopwatch();
    // The work may have blocked the event loop while the server closed our idle connections. A release on
    // one of them would look as if it may have arrived. Two turns include a whole look at the sockets.
    await nextTurn();
    await nextTurn();
    for (let doubt = false; ; ) {
      try {
        await this.#server.post("release", this.key, body, clamp(this.#span / 3, 1000, RELEASE_TIMEOUT));
      } catch (error) {
        const valid = this.#now() < this.#end;
        if (error instanceof UnavailableError && valid && elapsed() < RELEASE_FOR) {
          doubt ||= mayHaveArrived(error);
          await sleep(jitter(400));
          continue;
        }
        if (error instanceof GoneError) {
          // The work ended in time. An earlier try, or the TTL since then, may have ended the claim.
          if (error.forced || (!doubt && !error.repeated && valid)) this.#lose(error.message);
        } else {
          process.emitWarning(`${(error as Error).message}. The lock ends with its TTL`, "PawlWarning");
        }
      }
      return;
    }
  }

  /** Watches the deadline. It waits for no renewal, so one that hangs delays nothing. */
  #keep(): void {
    clearTimeout(this.#timer);
    if (this.#loss() || this.#released) return;
    const now = this.#now();
    if (now >= this.#due) {
      this.#due = now + this.#span / 6;
      void this.#renew(now);
    }
    const next = Math.min(this.#due, this.#end, this.#limit);
    this.#timer = setTimeout(() => this.#keep(), clamp(next - now, 1, TICK)).unref();
  }

  async #renew(sent: number): Promise<void> {
    const [body, timeout] = [{ handle: this.#handle }, Math.min(this.#span, 60_000)];
    try {
      const answer = await this.#server.post("renew", this.key, body, timeout, this.#renewals.signal);
      const span = usable(answer.left_ms);
      if (!this.#loss() && sent + span > this.#end) {
        this.#end = sent + span;
        this.#due = sent + jitter(span / 3);
        this.#trouble = undefined;
      }
      if (answer.notice) {
        this.notice = { by: answer.notice.by, why: answer.notice.why };
        this.#noticed.abort();
      }
    } catch (error) {
      if (error instanceof GoneError && !this.#released) this.#lose(error.message);
      this.#trouble = (error as Error).message;
      this.#due = Math.min(this.#due, this.#now() + jitter(Math.min(this.#span / 20, 5000)));
    }
    this.#keep();
  }

  #throwIfLost(): void {
    const error = this.#loss();
    if (error) throw error;
  }

  /** Returns why the lock is lost, if it is. The clock decides, because a timer may fire late. */
  #loss(): LockLostError | undefined {
    if (!this.#released && this.#now() >= Math.min(this.#end, this.#limit)) {
      const why = this.#limit <= this.#end
        ? `its maxHoldMs of ${this.#maxHoldMs} is over`
        : `it was not renewed in time: ${this.#trouble ?? "no answer came, or the event loop was blocked"}`;
      this.#lose(`lock ${JSON.stringify(this.key)} is lost, because ${why}`);
    }
    return this.#error;
  }

  #lose(why: string): void {
    if (this.#error) return;
    this.#error = new LockLostError(why);
    this.#server.onClose.delete(this.#close);
    this.#renewals.abort();
    this.#lost.abort(this.#error);
  }
}
