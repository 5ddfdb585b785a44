// A client's decisions in the default quarantine, without a clock or I/O. They must equal those of
// redis/internal/roll, and docs/internals/quarantine.md explains them. Times are in milliseconds.
import type { Contact } from "../store.js";
import type { Names } from "./names.js";

export const BEAT = 500;
export const GREET_EVERY = 5000;
export const LONGEST_LEASE = 60_000; // No pause outlasts a longer lease,
export const PACE = 30_000; // so it counts as this long, and is renewed as if it were.
export const QUARANTINE_SLACK = 1000; // what an explicit quarantine adds to its longest TTL
const TICKET_LIFE = 5000;
const LINGER = 2000;
const PLACE_LIFE = 6000;
const PAUSE_POLL = 250;

/** Returns the lease that a client with this TTL announces to the master. */
export function announcement(ttl: number, least: number): number {
  return Math.max(ttl > LONGEST_LEASE ? PACE : ttl, least);
}

/** A lease on which somebody may rely, or a place in a queue, whose token is 0. */
export interface Entry {
  id: string;
  key: string;
  names: Names;
  token: number;
  home: string;
  ttl: number;
  holder: Contact;
  sent: number;
  answered: number;
}

/** An acquire or a renewal in flight. */
export interface Sent {
  id: string;
  at: number;
  changes: number;
  had: boolean;
}

/** Reports whether a master that has the lease for another leftMs keeps it as long as its holder relies on it. */
export function keeps({ sent, ttl }: Entry, leftMs: number, now: number): boolean {
  return leftMs > 0 && now + leftMs + Math.min(ttl / 100, BEAT) >= sent + ttl;
}

function isCurrent({ sent, ttl }: Entry, now: number): boolean {
  return now < sent + Math.min(ttl, LONGEST_LEASE);
}

/** What a client has been granted, on all masters. */
export class Ledger {
  readonly #entries = new Map<string, Entry>();
  #calls = 0;
  #used = -Infinity;
  #changes = 0; // how often a master has been replaced or flushed
  #lost = { at: -Infinity, ttl: 0 };

  enter(): void {
    this.#calls++;
  }

  leave(now: number): void {
    this.#calls--;
    this.#used = now;
  }

  send(id: string, at: number): Sent {
    return { id, at, changes: this.#changes, had: Boolean(this.#entries.get(id)?.token) };
  }

  /** Returns false if the request must be repeated: the answer may be from an earlier master, and the check-in has missed it. */
  granted(request: Sent, entry: Entry): boolean {
    const old = this.#entries.get(request.id);
    if (request.had && !old) return true; // It was released meanwhile.
    if (request.changes !== this.#changes) return false;

    const overtaken = old?.token && old.sent > entry.sent;
    this.#entries.set(request.id, overtaken ? { ...old, answered: entry.answered } : entry);
    return true;
  }

  queued(entry: Entry): void {
    this.#entries.set(entry.id, { ...entry, token: 0, ttl: Math.min(entry.ttl, PLACE_LIFE) });
  }

  wasQueued(id: string, now: number): boolean {
    const entry = this.#entries.get(id);
    return entry?.token === 0 && isCurrent(entry, now);
  }

  /** The next check-in must report the loss, because the renewal may have reached a new master first. */
  lost(id: string, now: number): void {
    const entry = this.#entries.get(id);
    if (entry?.token && now < entry.sent + entry.ttl) this.#lost = { at: now, ttl: entry.ttl };
    this.#entries.delete(id);
  }

  /** Returns the TTL of the last lease that a renewal has found lost at vouched or later, or 0. */
  lostSince(vouched: number): number {
    return this.#lost.at < vouched ? 0 : this.#lost.ttl;
  }

  forget(id: string, now: number): void {
    this.#entries.delete(id);
    this.#used = now;
  }

  has(id: string): boolean {
    return this.#entries.has(id);
  }

  /** Records that a master has been replaced or flushed, and returns the leases that were answered at vouched or later. */
  doubt(vouched: number, now: number): Entry[] {
    this.#changes++;
    return this.current(now).filter(({ token, answered }) => token > 0 && answered >= vouched);
  }

  /** Returns the entries that keep the client on the roll, and forgets all others. */
  current(now: number): Entry[] {
    for (const [id, entry] of this.#entries) if (!isCurrent(entry, now)) this.#entries.delete(id);
    return [...this.#entries.values()];
  }

  inUse(now: number): boolean {
    for (const entry of this.#entries.values()) if (isCurrent(entry, now)) return true;
    return this.#calls > 0;
  }

  idle(now: number): number {
    if (this.inUse(now)) this.#used = now;
    return now - this.#used;
  }
}

/** A time in which a master grants nothing. It ends between earliest and latest. */
export interface Pause {
  earliest: number;
  latest: number;
  why: string;
}

/** A greeting that a master has accepted. seen is the server's time, in microseconds. */
export interface CheckIn {
  /** The name that the greeting put on the roll, or "" if it signed off. */
  name: string;
  master: string;
  ticket: string;
  seen: number;
  announced: number;
  pause?: Pause;
  sent: number;
  answered: number;
}

/** A client's place on one roll. It stays the same when the master is replaced. */
export class Member {
  last?: CheckIn;
  /** When the last greeting or beat was sent that succeeded. A master that has it also has all that was answered before. */
  vouched = 0;
  /** The client's name on the roll, or "". */
  entry = "";
  /** The name that it wants there, or "". Each stay has its own, so that a late sign-off is harmless. */
  next = "";
  #present = false;
  #mustGreet = false;

  get id(): string | undefined {
    return this.last?.master.split(":")[0];
  }

  get active(): boolean {
    return this.entry !== "" || this.next !== "";
  }

  covers(lease: number, now: number): boolean {
    return this.#present && (this.last?.announced ?? 0) >= lease && now - this.vouched < TICKET_LIFE;
  }

  admits(lease: number, now: number): boolean {
    return this.covers(lease, now) && !this.last?.pause;
  }

  stillPaused(now: number): boolean {
    return this.#present && this.last?.pause !== undefined && now < this.last.pause.latest && now - this.last.answered < PAUSE_POLL;
  }

  /** The client stays throughout a pause, because its work may still be stopping, and a second restart would erase that pause. */
  stays(idle: number, now: number): boolean {
    return idle < LINGER || now < (this.last?.pause?.latest ?? 0);
  }

  mayBeat(lease: number, now: number): boolean {
    if (!this.#present || this.#mustGreet || !this.last) return false;
    return this.last.announced >= lease && now - this.last.sent < GREET_EVERY;
  }

  /** Records the result of a beat: its time, 0 if the master has rejected it, or -1 for an error. */
  beaten(seen: number, sent: number): void {
    if (seen > 0 && this.last) {
      this.last.seen = seen;
      this.vouched = sent;
      return;
    }
    this.#mustGreet = true;
    if (seen === 0) this.#present = false;
  }

  /** Prepares a sign-off. From now on no acquire gets the ticket. */
  leave(): void {
    this.next = "";
    this.#present = false;
  }

  suspend(): void {
    this.#present = false;
  }

  checkedIn(checkIn: CheckIn): void {
    if (checkIn.name === "") {
      const { next } = this; // It may have joined again while the sign-off was in flight.
      this.reset();
      this.next = next;
      return;
    }
    this.last = checkIn;
    this.vouched = checkIn.sent;
    this.entry = checkIn.name;
    this.next = checkIn.name;
    this.#present = true;
    this.#mustGreet = false;
  }

  /** Forgets the master, because the client is no witness of what happens there next. */
  reset(): void {
    this.leave();
    this.entry = "";
    this.last = undefined;
  }
}
