// A grant that does not fit beside its client's other leases. It does what rules/holdings.ts decides.
import { LockHeldError, UnavailableError } from "../errors.js";
import { Holding } from "../hold/holding.js";
import { type LeaseOptions, RenewedLease } from "../hold/lease.js";
import { type Renewal, TRY_LIMIT, type Wait } from "../rules/holdings.js";
import { Pace } from "../rules/pace.js";
import { usable } from "../rules/term.js";
import { Cancellation } from "../runtime/cancellation.js";
import { clamp, jitter, stopwatch, type Stopwatch } from "../runtime/clock.js";
import { sleep } from "../runtime/timers.js";
import { GoneError } from "../store/protocol.js";
import type { Answers, Grant } from "../store/store.js";
import type { KeyPlace } from "./key-place.js";
import type { Session } from "./spec.js";

const SHORTEST_TIMEOUT = 2000;
const LONGEST_TIMEOUT = 5000;

/** Returns the lease of a grant, unless it has rivals. For sinceSent, see RenewedLease. With place, it may begin a streak. */
export function accept(
  session: Session, key: string, grant: Grant, sinceSent: Stopwatch, options: LeaseOptions, place?: KeyPlace,
): RenewedLease | WithheldGrant {
  const holding = new Holding(session.holdings, { key, claim: grant.handle, size: options.size }, grant.left_ms);
  if (holding.hasRivals) return new WithheldGrant(session, key, grant, sinceSent, options, holding);

  const succession = place?.beginStreak(grant, sinceSent, holding);
  return new RenewedLease(session, key, grant, sinceSent, options, holding, succession);
}

/**
 * Keeps a grant in the store until its rivals are confirmed or have stopped. Its lease is created only then, from a last
 * renewal. The observer therefore never sees a grant that is given up, and the wait uses up neither the maximum hold nor a
 * TTL that the holder renews by hand.
 */
export class WithheldGrant {
  readonly #pace: Pace;
  /** Aborted when the grant is given up, or its lease takes over. */
  readonly #ended = new Cancellation();
  #loss?: GoneError;

  constructor(
    private readonly session: Session,
    private readonly key: string,
    readonly grant: Grant,
    private readonly now: Stopwatch,
    private readonly options: LeaseOptions,
    private readonly holding: Holding,
  ) {
    this.#pace = new Pace(grant.waited_ms, grant, true, jitter);
    holding.renewer = this;
  }

  /**
   * Returns the lease, or undefined if the caller must start over, which a resume never does. waitMs is the rest of the
   * caller's wait. Unless it returns a lease, the store may still have the grant.
   */
  async outwaitRivals(waitMs: number, signal: Cancellation): Promise<RenewedLease | undefined> {
    const caller = {
      waitMs,
      storeWaitMs: TRY_LIMIT, // A wait that is shorter than a round trip must not fail where a try would succeed.
      patienceMs: 0, // A lease outside a run may have been forgotten, and a signal may end this call at any time.
      resumes: this.options.resumeLock !== undefined,
    };
    const wait = this.holding.beginWait(caller, this.now());

    let lease: RenewedLease | undefined;
    try {
      await this.#awaitRivals(wait, signal);
      lease = await this.#confirm(wait, signal);
      return lease;
    } finally {
      if (!lease) {
        this.#ended.abort();
        this.holding.remove();
      }
    }
  }

  async #awaitRivals(wait: Wait<Holding>, signal: Cancellation): Promise<void> {
    for (;;) {
      signal.throwIfAborted();
      const step = wait.next(this.now());
      if (step.do === "renew") return;
      if (step.do === "refuse") {
        throw new LockHeldError(`${this.#describe()}: held by an earlier lease of this client, whose work may still be running`);
      }

      // Listen first, because a rival that has expired is removed as soon as it is asked.
      const woken = new Cancellation();
      const undos = [step.blocker.onChange(() => woken.abort()), signal.onAbort(() => woken.abort())];
      for (const rival of step.ask) rival.ask();
      if (this.now() >= this.#pace.dueAt) this.hurry();

      const sleepMs = Math.min(step.forMs, this.#pace.dueAt - this.now());
      await sleep(Math.max(Math.ceil(sleepMs), 1), { signal: woken }).catch(() => undefined);
      for (const undo of undos) undo();
    }
  }

  /** Renews the grant a last time, and returns its lease if the store still has it. */
  async #confirm(wait: Wait<Holding>, signal: Cancellation): Promise<RenewedLease | undefined> {
    const { doubt } = this.holding;
    const sinceSent = stopwatch();
    const response = await this.#renew(signal);
    signal.throwIfAborted();

    const outcome = this.#loss ?? this.#unlessLate(response, sinceSent());
    const ending = wait.renewed(resultOf(outcome));
    if (ending === "startOver") return undefined;
    if (outcome instanceof Error) throw outcome;

    this.#ended.abort();
    const grant = { ...this.grant, waited_ms: 0, left_ms: outcome.left_ms, renew_within_ms: outcome.renew_within_ms };
    const lease = new RenewedLease(this.session, this.key, grant, sinceSent, this.options, this.holding);
    this.holding.confirm(doubt);
    return lease;
  }

  /** As for any grant, more than a third of the time must be left, so that the lease can still be renewed. */
  #unlessLate(response: Answers["renew"] | Error, tookMs: number): Answers["renew"] | Error {
    if (response instanceof Error || tookMs < (usable(response.left_ms) * 2) / 3) return response;
    return new UnavailableError(`${this.#describe()}: the response arrived too late. Use a longer ttlMs`);
  }

  /** Renews the grant in the background. */
  hurry(): void {
    const { doubt } = this.holding;
    const sent = this.now();
    this.#pace.began(sent);

    void this.#renew(this.#ended).then((response) => {
      if (response instanceof Error || this.#ended.aborted) return;
      this.#pace.renewed(sent, response);
      this.holding.confirm(doubt);
    });
  }

  /** Renews once, and returns the error if that fails. */
  async #renew(signal: Cancellation): Promise<Answers["renew"] | Error> {
    const { resumeLock } = this.options;
    const body = { handle: this.grant.handle };
    const timeoutMs = clamp(this.#pace.intervalMs, SHORTEST_TIMEOUT, LONGEST_TIMEOUT);
    try {
      if (resumeLock) return await resumeLock.renewBefore(body, timeoutMs, signal);
      return await this.session.server.post("renew", this.key, body, timeoutMs, signal);
    } catch (error) {
      // Once the caller has the lease, only the lease may record a loss, because it also tells the holder.
      if (error instanceof GoneError && !this.#ended.aborted) {
        this.#loss = error;
        this.holding.lose(error.reason, false);
      }
      return error as Error;
    }
  }

  #describe(): string {
    return `${this.options.resumeLock ? "resume" : "acquire"} ${JSON.stringify(this.key)}`;
  }
}

function resultOf(outcome: Answers["renew"] | Error): Renewal {
  if (outcome instanceof GoneError) return "lost";
  return outcome instanceof Error ? "failed" : "confirmed";
}
