// Gives each acquire the tickets of the default quarantine, so that a restarted or promoted server grants no lock that is
// still in use. See redis/attendance.go and redis/findroll.go.
import { UnavailableError } from "../errors.js";
import { GoneError, paused, unavailable } from "../protocol.js";
import { now } from "../timers.js";
import type { Settings } from "./settings.js";
import { Beats, inTurn } from "./beats.js";
import { greet, left, MAX_REPEATS } from "./greeting.js";
import { ignore } from "./library.js";
import { rollKeys } from "./names.js";
import type { Held } from "./replies.js";
import { describe, type Request, Timeout } from "./request.js";
import { announcement, type Entry, type Pause, type Sent } from "./roll.js";
import type { Runner } from "./runner.js";
import { type Seat, Seats, SLOTS } from "./seats.js";
import { CHECK_LIFE } from "./server-state.js";
import type { StoredClaim } from "./stored-claim.js";

/** It matches no master, so the script only says which one it is. */
export const NO_TICKET = "?";
const NEXT_SLOTS = 16;
const SPREAD_SLOTS = 256;
/** The error replies that may concern only one slot, or one shard behind a proxy. */
const ONE_SHARD = /: (ERR|ASK|TRYAGAIN|Too many Cluster redirections)\b/;

const ADVICE = " (wait longer; tests may set noQuarantine)";
const REASONS: Record<string, string> = {
  explicit: "it is new, or was restarted, promoted or flushed",
  grace: `it is new, was restarted or failed over, and gives holders time to report lost leases${ADVICE}`,
  absent: `it was restarted or failed over, and waits until an earlier client is back or its leases have expired${ADVICE}`,
  lost: "it has lost writes in a restart or failover, and waits until all earlier leases have expired",
  snapshot: `it was restarted from a snapshot that may lack locks, and waits until all earlier leases have expired${ADVICE}`,
  partition: "it has replaced a master that may have been cut off, and waits until all its leases have expired",
};

/** What an acquire tells the scripts about the quarantine. */
export interface Admission {
  tickets: string;
  wasQueued: boolean;
}

/** With this, any server may grant. */
export const ANY_SERVER: Admission = { tickets: "", wasQueued: false };

/** A master has rejected the client's tickets. */
export class Stranger extends Error {
  constructor(readonly id: string) {
    super("the server has been replaced");
  }
}

export class Attendance {
  readonly #seats: Seats;
  readonly #beats: Beats;

  constructor(runner: Runner, settings: Settings) {
    this.#seats = new Seats(runner, settings);
    this.#beats = new Beats(this.#seats);
  }

  /** Calls acquire with the tickets of the masters that may grant claim. */
  async admit(request: Request, claim: StoredClaim, acquire: (admission: Admission) => Promise<Held | undefined>): Promise<Held | undefined> {
    const seats = this.#seats;
    const lease = this.#enter(claim.storedTtl);
    let mayBeGranted = false;
    try {
      for (let i = 0; i < MAX_REPEATS; i++) {
        const home = seats.homeOf(request.slot);
        let admission = this.#admission(claim, home, lease);
        if (admission.tickets === NO_TICKET) {
          // Behind a sharding proxy, the first roll may be on a shard that is dead, and the lock on another. The acquire is
          // sent anyway, and names its master.
          await this.#visit(request, seats.seat(seats.firstSlot(request.slot), home, now()), lease).catch(throwUnlessOneShard);
          admission = this.#admission(claim, home, lease);
        }

        const sent = seats.ledger.send(claim.id, now());
        let held: Held | undefined;
        try {
          held = await acquire(admission);
        } catch (error) {
          if (!(error instanceof Stranger)) throw error;
          await this.#meetStranger(request, claim, error.id, lease);
          continue;
        }

        const entry = this.#entry(request, claim, claim.storedTtl, home, sent);
        if (held && held.place > 0) seats.ledger.queued(entry);
        else if (held) seats.ledger.lost(claim.id, now());
        if (held || this.#counts(sent, entry)) return held;
        mayBeGranted = true;
      }
      throw unavailable(`${describe(request)}: the Redis server keeps being replaced`, false);
    } catch (error) {
      throw mayBeGranted && error instanceof UnavailableError ? unavailable(error.message, true) : error;
    } finally {
      seats.ledger.leave(now());
    }
  }

  /** Calls renew. That needs no ticket, and must work even if the roll does not. */
  async extend<T>(request: Request, claim: StoredClaim, ttl: number, renew: () => Promise<T>): Promise<T> {
    const seats = this.#seats;
    const lease = this.#enter(ttl);
    try {
      if (!this.#attends(seats.homeOf(request.slot))) await this.#enrol(request, lease).catch(ignore);
      for (let i = 0; i < MAX_REPEATS; i++) {
        const sent = seats.ledger.send(claim.id, now());
        const answer = await renew();
        if (this.#counts(sent, this.#entry(request, claim, ttl, seats.homeOf(request.slot), sent))) return answer;
      }
      throw unavailable(`${describe(request)}: the Redis server keeps being replaced`, true);
    } catch (error) {
      if (error instanceof GoneError && error.reason === "forced") seats.ledger.forget(claim.id, now());
      else if (error instanceof GoneError) seats.ledger.lost(claim.id, now());
      throw error;
    } finally {
      seats.ledger.leave(now());
    }
  }

  /** Records that the work under claim has ended. */
  release({ id }: StoredClaim): void {
    this.#seats.ledger.forget(id, now());
  }

  /** Takes the client off its rolls, if it may leave. It returns undefined if the client is on none. */
  signOff(mayLeave: () => boolean): Promise<unknown> | undefined {
    return this.#beats.signOff(mayLeave);
  }

  /** Keeps the client on its rolls until the ledger's leave, and returns the lease that the master must know of. */
  #enter(ttl: number): number {
    const lease = announcement(ttl, this.#seats.least);
    this.#seats.ledger.enter();
    this.#seats.longest = Math.max(this.#seats.longest, lease);
    return lease;
  }

  #admission({ id }: StoredClaim, name: string, lease: number): Admission {
    const [home, time] = [this.#seats.home(name), now()];
    if (time < home.nameless) return ANY_SERVER;

    let tickets = "";
    for (const seat of home.seats) if (seat.admits(lease, time)) tickets += `${tickets && " "}${seat.last?.ticket}`;
    for (const [master, until] of home.rollless) if (time < until) tickets += `${tickets && " "}${master}`;
    return { tickets: tickets || NO_TICKET, wasQueued: this.#seats.ledger.wasQueued(id, time) };
  }

  #entry({ call }: Request, { id, names, token }: StoredClaim, ttl: number, name: string, sent: Sent): Entry {
    const [home, answered] = [this.#seats.home(name), now()];
    home.used = answered;
    home.lastSlot = names.slot;
    return { id, key: call.key, names, token, home: name, ttl, holder: call.contact, sent: sent.at, answered };
  }

  /** Enters a success in the ledger, and returns false if it must not count. */
  #counts(sent: Sent, entry: Entry): boolean {
    return entry.answered < this.#seats.home(entry.home).nameless || this.#seats.ledger.granted(sent, entry);
  }

  #attends(name: string): boolean {
    const home = this.#seats.home(name);
    return now() < home.nameless || [...home.seats].some(({ next }) => next !== "");
  }

  /** Joins the roll for a lease that was resumed, or whose slot has moved. It leaves most of the time to the renewal. */
  async #enrol(request: Request, lease: number): Promise<void> {
    const seats = this.#seats;
    const limited = { ...request, end: now() + (request.end - now()) / 3 };
    await seats.runner.connect(limited);
    const home = seats.homeOf(request.slot);
    if (!this.#attends(home)) await this.#visit(limited, seats.seat(seats.firstSlot(request.slot), home, now()), lease);
  }

  /** Greets, unless seat admits such a lease, or is known to be paused. id names the master that the caller expects. */
  async #visit(request: Request, seat: Seat, lease: number, id?: string): Promise<void> {
    const own = { ...request, slot: seat.slot };
    await inTurn(seat, own, async () => {
      const known = seat.admits(lease, now()) || seat.stillPaused(now());
      const expected = id === undefined || id === seat.id;
      if ((known && expected) || now() < this.#seats.home(seat.home).nameless) return;
      this.#beats.join(seat);
      await greet(this.#seats, seat, own);
    }).catch((error: unknown) => {
      throw notSent(request, error);
    });
  }

  /** Greets the master id, which has just rejected an acquire. It throws unless that should be sent again. */
  async #meetStranger(request: Request, claim: StoredClaim, id: string, lease: number): Promise<void> {
    const home = this.#seats.homeOf(request.slot);
    const known = [...this.#seats.home(home).seats].find((seat) => seat.id === id);
    const seat = known ?? await this.#search(request, claim, id, home).catch((error: unknown) => {
      throw notSent(request, error);
    });
    if (!seat) return;

    seat.needed = now();
    await this.#visit(request, seat, lease, id);
    if (seat.id === id && seat.last?.pause) throw pauseError(request, seat.last.pause);
  }

  /** Returns the seat on the roll of the master id, or undefined if the acquire should be sent again. */
  async #search(request: Request, { names }: StoredClaim, id: string, home: string): Promise<Seat | undefined> {
    const seats = this.#seats;
    let failure: unknown;
    let metOthers = false;
    for (const slot of this.#candidates(request.slot, home)) {
      try {
        const [owner] = await left(seats, { ...request, slot }, rollKeys(seats.settings.prefix, slot).slice(0, 1));
        if (owner === id) return seats.seat(slot, home, now());
        metOthers = true;
      } catch (error) {
        throwUnlessOneShard(error);
        failure = error;
      }
    }
    if (!metOthers && failure instanceof Error) throw failure;

    // The lock may have moved, or its master may have been replaced again.
    const [owner] = await left(seats, request, [names.lock]);
    if (!metOthers || owner !== id || seats.homeOf(request.slot) !== home) return undefined;
    seats.warnOfNoQuarantine("its proxy leaves no place for the marker on the lock's shard");
    seats.home(home).rollless.set(id, now() + CHECK_LIFE);
    return undefined;
  }

  /** Yields the slots that may have the roll of the master of lockSlot, in the order of preference. */
  * #candidates(lockSlot: number, home: string): Generator<number> {
    const seats = this.#seats;
    if (seats.tagged) {
      yield lockSlot;
      return;
    }
    if (seats.homeOf(0) !== home || seats.homeOf(SLOTS - 1) !== home) { // The slot map is a real one.
      for (let slot = 0, found = 0; slot < SLOTS && found < NEXT_SLOTS; slot++) {
        if (seats.homeOf(slot) !== home) continue;
        found++;
        yield slot;
      }
      if (seats.homeOf(lockSlot) !== home) return; // The redirections have corrected the slot map.
    }
    // These are 0, 8192, 4096, 12288 and so on.
    for (let i = 0; i < SPREAD_SLOTS; i++) yield parseInt([...i.toString(2)].reverse().join("").padEnd(14, "0"), 2);
  }
}

function throwUnlessOneShard(error: unknown): void {
  if (!(error instanceof UnavailableError && ONE_SHARD.test(error.message))) throw error;
}

/** Returns the error of a request for the roll, as that of an acquire that has had no effect. */
function notSent(request: Request, error: unknown): unknown {
  if (error instanceof Timeout) return unavailable(`${describe(request)}: ${error.message}`, false);
  return error instanceof UnavailableError ? unavailable(error.message, false) : error;
}

function pauseError(request: Request, { earliest, latest, why }: Pause): UnavailableError {
  request.call.contact.reached = true;
  const leftMs = Math.max(Math.round(latest - now()), 1);
  const error = unavailable(`${describe(request)}: Redis is in quarantine for ${leftMs} ms more, because ${REASONS[why] ?? why}`, false);
  return why === "explicit" ? error : paused(error, Math.max(earliest - now(), 0));
}
