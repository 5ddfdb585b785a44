// The client's side of the default quarantine, which docs/internals/quarantine.md explains. Each master keeps a roll of its
// clients. A RollClient registers there, sends heartbeats, and tells a new master what it has lost. It reaches Redis only
// through a RollStore. Its Go counterpart is redis/internal/roll, and redis/internal/rollmodel runs both.
import { UnavailableError } from "../../errors.js";
import { now } from "../../runtime/timers.js";
import { GoneError, unavailable } from "../../store/protocol.js";
import { ignore } from "../library.js";
import type { Request } from "../request.js";
import { keepsBeingReplaced, notSent, pauseError, throwUnlessOneShard, UnknownMaster } from "./errors.js";
import { findRoll } from "./find.js";
import { Heartbeats } from "./heartbeat.js";
import type { Entry, Sent } from "./ledger.js";
import { announcement, type Member } from "./member.js";
import { MAX_REPEATS, register } from "./register.js";
import { type RollOptions, type Session, Sessions } from "./sessions.js";
import type { RollStore } from "./store.js";

/** It matches no master, so the script only says which one it is. */
export const NO_TICKET = "?";

/** What an acquire tells the scripts about the quarantine. */
export interface Admission {
  tickets: string;
  wasQueued: boolean;
}

/** With this, any server may grant. */
export const ANY_SERVER: Admission = { tickets: "", wasQueued: false };

export interface RollClaim {
  readonly id: string;
  /** It is 0 until the claim is granted. */
  readonly token: number;
  /** The server's time in the reply that has brought the token. */
  readonly grantedAt: number;
  /** The TTL that the caller has configured. */
  readonly ttl: number;
  /** The TTL of an acquire in Redis, which also covers a job's period. */
  readonly storedTtl: number;
}

/** Gives each acquire its tickets, so that a restarted or promoted server grants no lock that is still in use. */
export class RollClient {
  readonly #sessions: Sessions;
  readonly #heartbeats: Heartbeats;

  constructor(store: RollStore, options: RollOptions) {
    this.#sessions = new Sessions(store, options);
    this.#heartbeats = new Heartbeats(this.#sessions);
  }

  /**
   * Calls send with the tickets of the masters that may grant claim. send returns undefined for a grant, or else the claim's
   * place in the queue, or 0. It throws UnknownMaster if the master has rejected the tickets.
   */
  async acquire<Held extends { place: number }>(
    request: Request, claim: RollClaim, send: (admission: Admission) => Promise<Held | undefined>,
  ): Promise<Held | undefined> {
    const sessions = this.#sessions;
    const { store, ledger } = sessions;
    const lease = this.#enter(claim, claim.storedTtl);
    let mayBeGranted = false;
    try {
      for (let i = 0; i < MAX_REPEATS; i++) {
        const home = store.home(request.slot);
        let admission = this.#admission(claim, home, lease);
        if (admission.tickets === NO_TICKET) {
          // Behind a sharding proxy, the first roll may be on a shard that is dead, and the lock on another. The acquire is
          // sent anyway, and names its master.
          await this.#ensureRegistered(request, sessions.first(request.slot, now()), lease).catch(throwUnlessOneShard);
          admission = this.#admission(claim, home, lease);
        }

        const sent = ledger.send(claim.id, now());
        let held: Held | undefined;
        try {
          held = await send(admission);
        } catch (error) {
          if (!(error instanceof UnknownMaster)) throw error;
          await this.#registerWith(request, error.id, lease);
          continue;
        }

        const entry = this.#entry(request, claim, claim.storedTtl, home, sent);
        // A repeated acquire can find an earlier grant, which expires sooner if the restart of its TTL is lost.
        const isNewGrant = claim.token === claim.grantedAt;
        if (isNewGrant) entry.firstEnd = entry.sent + entry.ttl;
        if (held && held.place > 0) ledger.queued(entry);
        else if (held) ledger.lost(claim.id, now());
        if (held || this.#counts(sent, entry)) return held;
        mayBeGranted = true;
      }
      throw keepsBeingReplaced(request, false);
    } catch (error) {
      throw mayBeGranted && error instanceof UnavailableError ? unavailable(error.message, true) : error;
    } finally {
      ledger.leave(now());
    }
  }

  /** Calls renew, which restarts the claim's TTL with ttl. That needs no ticket, and must work even if the roll does not. */
  async extend<T>(request: Request, claim: RollClaim, ttl: number, renew: () => Promise<T>): Promise<T> {
    const { store, ledger } = this.#sessions;
    const lease = this.#enter(claim, ttl);
    try {
      if (!this.#isRegistered(request.slot)) await this.#registerForRenewal(request, lease).catch(ignore);
      for (let i = 0; i < MAX_REPEATS; i++) {
        const sent = ledger.send(claim.id, now());
        const answer = await renew();
        if (this.#counts(sent, this.#entry(request, claim, ttl, store.home(request.slot), sent))) return answer;
      }
      throw keepsBeingReplaced(request, true);
    } catch (error) {
      if (error instanceof GoneError && error.reason === "forced") ledger.forget(claim.id, now());
      else if (error instanceof GoneError) ledger.lost(claim.id, now());
      throw error;
    } finally {
      ledger.leave(now());
    }
  }

  /** Records that the work under claim has ended. */
  release({ id }: RollClaim): void {
    this.#sessions.ledger.forget(id, now());
  }

  /** Takes the client off its rolls, if it may leave. It returns undefined if the client is on none. */
  signOff(mayLeave: () => boolean): Promise<unknown> | undefined {
    return this.#heartbeats.signOff(mayLeave);
  }

  /** Returns the client's place on the roll in slot. */
  member(slot: number): Readonly<Member> | undefined {
    return this.#sessions.all.get(slot);
  }

  /** Keeps the client on its rolls until the ledger's leave, and returns the lease that the master must know of. */
  #enter(claim: RollClaim, storedTtl: number): number {
    const sessions = this.#sessions;
    // A partition or a crash can lose an announcement together with its grant, so it is never below the least.
    const lease = Math.max(announcement(claim.ttl, storedTtl), sessions.options.leastMs);
    sessions.ledger.enter();
    sessions.longest = Math.max(sessions.longest, lease);
    return lease;
  }

  #admission({ id }: RollClaim, name: string, lease: number): Admission {
    const home = this.#sessions.home(name);
    const time = now();
    if (time < home.nameless) return ANY_SERVER;

    let tickets = "";
    for (const session of home.sessions) if (session.admits(lease, time)) tickets += `${tickets && " "}${session.last?.ticket}`;
    for (const [master, until] of home.rollless) if (time < until) tickets += `${tickets && " "}${master}`;
    return { tickets: tickets || NO_TICKET, wasQueued: this.#sessions.ledger.wasQueued(id, time) };
  }

  #entry({ call, slot }: Request, claim: RollClaim, ttl: number, name: string, sent: Sent): Entry {
    const home = this.#sessions.home(name);
    const answered = now();
    home.used = answered;
    home.lastSlot = slot;

    const { id, token } = claim;
    const outlastsPause = ttl > announcement(claim.ttl, ttl);
    return { id, key: call.key, slot, token, home: name, ttl, outlastsPause, holder: call.contact, sent: sent.at, answered, firstEnd: -Infinity };
  }

  /** Enters a success in the ledger, and returns false if it must not count. */
  #counts(sent: Sent, entry: Entry): boolean {
    return entry.answered < this.#sessions.home(entry.home).nameless || this.#sessions.ledger.granted(sent, entry);
  }

  /** Reports whether the client is on a roll of the master of slot, keeps trying to be, or has no use for one. */
  #isRegistered(slot: number): boolean {
    const home = this.#sessions.home(this.#sessions.store.home(slot));
    return now() < home.nameless || [...home.sessions].some(({ next }) => next !== "");
  }

  /** Joins the roll for a lease that was resumed, or whose slot has moved. It leaves most of the time to the renewal. */
  async #registerForRenewal(request: Request, lease: number): Promise<void> {
    const limited = { ...request, end: now() + (request.end - now()) / 3 };
    await this.#sessions.store.connect(limited);
    if (!this.#isRegistered(request.slot)) await this.#ensureRegistered(limited, this.#sessions.first(request.slot, now()), lease);
  }

  /** Registers with the master id, which has just rejected an acquire. It throws unless that should be sent again. */
  async #registerWith(request: Request, id: string, lease: number): Promise<void> {
    const session = await findRoll(this.#sessions, request, id).catch((error: unknown) => {
      throw notSent(request, error);
    });
    if (!session) return;

    session.needed = now();
    await this.#ensureRegistered(request, session, lease, id);
    if (session.id === id && session.last?.pause) throw pauseError(request, session.last.pause);
  }

  /** Registers, unless session admits such a lease, or is known to be paused. id names the master that the caller expects. */
  async #ensureRegistered(request: Request, session: Session, lease: number, id?: string): Promise<void> {
    const own = { ...request, slot: session.slot };
    await session.inTurn(own, async () => {
      const known = session.admits(lease, now()) || session.stillPaused(now());
      const expected = id === undefined || id === session.id;
      if ((known && expected) || now() < this.#sessions.home(session.home).nameless) return;
      this.#heartbeats.join(session);
      await register(this.#sessions, session, own);
    }).catch((error: unknown) => {
      throw notSent(request, error);
    });
  }
}
