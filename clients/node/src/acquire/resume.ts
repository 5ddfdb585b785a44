import { LockLostError, PawlError, UnavailableError } from "../errors.js";
import type { RenewedLease } from "../hold/lease.js";
import { ResumeLock } from "../hold/resume-lock.js";
import { closedError, LOOKUP_TIMEOUT, retry } from "../requests/server.js";
import { LONGEST_PAUSE } from "../rules/attempts.js";
import { type ParsedHandle, parseHandle } from "../rules/handle.js";
import { usable } from "../rules/term.js";
import { onAbort } from "../runtime/abort.js";
import { Cancellation } from "../runtime/cancellation.js";
import { stopwatch } from "../runtime/clock.js";
import { sleep } from "../runtime/timers.js";
import { defaultPause } from "../store/pause.js";
import { GoneError } from "../store/protocol.js";
import { OutageWarning } from "./outage-warning.js";
import type { Session, Settings } from "./spec.js";
import { accept, WithheldGrant } from "./withheld.js";

const PAUSE_POLL = 500;

/**
 * Acquires a handle's resume lock, renews its lock, and returns a lease on it. A failure never releases the lock. The
 * signals of settings end the call, but not the lease.
 */
export function resume(session: Session, handle: string, settings: Settings): Promise<RenewedLease> {
  const { reporter } = session;
  const resumption = new Resumption(session, handle, settings);
  if (!reporter) return resumption.run();

  return reporter.acquire(resumption.key, () => resumption.run(), 0, settings.signals);
}

/** One call of resume. */
class Resumption {
  readonly key: string;
  readonly #parsed: ParsedHandle;
  readonly #resumeLock: ResumeLock;
  readonly #ended = new Cancellation();

  constructor(private readonly session: Session, private readonly handle: string, private readonly settings: Settings) {
    this.#parsed = parseHandle(handle);
    this.key = this.#parsed.key;
    this.#resumeLock = new ResumeLock(session.server, this.#parsed, session.label);
  }

  /** Rejects if any of the signals aborts, or the client is closed. */
  async run(): Promise<RenewedLease> {
    const { signals } = this.settings;
    for (const signal of signals) signal.throwIfAborted();
    if (this.session.keeper.closing) throw closedError("resume", this.key);

    const lease = this.#obtain().catch(async (error: unknown) => {
      await this.#resumeLock.release();
      this.#ended.throwIfAborted();

      const failure = error instanceof GoneError ? this.#lostError(error) : error;
      if (failure instanceof PawlError) Object.assign(failure, { key: this.key }); // It may have had the resume lock's.
      throw failure;
    });

    const close = (): Promise<unknown> => {
      this.#ended.abort(closedError("resume", this.key));
      return lease;
    };
    const undos = signals.map((signal) => onAbort(signal, () => this.#ended.abort(signal.reason)));
    undos.push(this.session.keeper.waits.add(close));

    try {
      return await lease;
    } finally {
      for (const undo of undos) undo();
    }
  }

  /** The store says "expired" for any lock of which it has no trace, also for one that was released. */
  #lostError({ reason, message }: GoneError): LockLostError {
    if (reason !== "expired") return new LockLostError(message);
    return new LockLostError(`resume ${JSON.stringify(this.key)}: the lock is no longer held`);
  }

  async #obtain(): Promise<RenewedLease> {
    const granted = await this.#outwaitPause();
    if (!(granted instanceof WithheldGrant)) return granted;

    return (await granted.outwaitRivals(0, this.#ended))!;
  }

  /** A pause of Redis refuses the resume lock like any new lock, although the lock itself may have survived. */
  async #outwaitPause(): Promise<RenewedLease | WithheldGrant> {
    const elapsed = stopwatch();
    const warning = new OutageWarning(this.session.server, this.key);
    for (;;) {
      const began = elapsed();
      const outcome = await retry(() => this.#attemptInTurn());
      if (!(outcome instanceof UnavailableError)) {
        this.session.server.outageLog.noteAnswer(this.key);
        return outcome;
      }
      if (elapsed() >= LONGEST_PAUSE) throw outcome;

      warning.noteFailure(began, 0, elapsed());
      warning.noteWait(outcome);
      await this.#resumeLock.renewLockIfFree({ handle: this.handle }, this.#ended);
      await sleep(Math.min(this.#parsed.ttlMs / 6, PAUSE_POLL), { signal: this.#ended });
    }
  }

  /** Returns the grant, or the error of a pause. */
  async #attemptInTurn(): Promise<RenewedLease | WithheldGrant | UnavailableError> {
    const { server } = this.session;
    try {
      const turn = server.queues.lookups.join();
      return await server.inTurn(turn, "resume", this.key, LOOKUP_TIMEOUT, () => this.#attempt(), this.#ended);
    } catch (error) {
      if (error instanceof UnavailableError && defaultPause(error) !== undefined) return error;
      throw error;
    }
  }

  async #attempt(): Promise<RenewedLease | WithheldGrant> {
    this.#ended.throwIfAborted();
    await this.#resumeLock.acquire(LOOKUP_TIMEOUT, this.#ended);

    const sinceSent = stopwatch();
    const body = { handle: this.handle };
    const { left_ms, renew_within_ms } = await this.#resumeLock.renewBefore(body, LOOKUP_TIMEOUT, this.#ended);
    this.#ended.throwIfAborted();

    const isTooLate = sinceSent() >= (usable(left_ms) * 2) / 3;
    if (isTooLate) {
      throw new UnavailableError(`resume ${JSON.stringify(this.key)}: the response arrived too late. Try again`);
    }

    const { token, size, once } = this.#parsed;
    const { maxHoldMs, autoRenew } = this.settings;
    const grant = { token, left_ms, renew_within_ms, waited_ms: 0, handle: this.handle.trim() };
    const leaseOptions = { maxHoldMs, autoRenew, size, once, label: "", resumeLock: this.#resumeLock };
    return accept(this.session, this.key, grant, sinceSent, leaseOptions);
  }
}
