// A client's leases, without a clock or I/O. See redis/internal/roll/ledger.go. Times are in milliseconds.
import type { Contact } from "../../store/contact.js";
import { HEARTBEAT_EVERY, LONGEST_LEASE } from "./member.js";

const PLACE_LIFE = 6000;

/** A lease on which somebody may rely, or a place in a queue, whose token is 0. */
export interface Entry {
  id: string;
  key: string;
  slot: number;
  token: number;
  home: string;
  ttl: number;
  /** Its TTL is longer than its announcement. */
  outlastsPause: boolean;
  holder: Contact;
  sent: number;
  answered: number;
  /** When it would expire without any renewal. It is -Infinity if the client does not know when it was granted, or its TTL has changed. */
  firstEnd: number;
}

/** An acquire or a renewal in flight. */
export interface Sent {
  id: string;
  at: number;
  changes: number;
  had: boolean;
}

/** Returns when the holder stops at the latest, because it allows for drift. */
function reliedOnUntil({ sent, ttl }: Entry): number {
  return sent + ttl - Math.min(ttl / 100, HEARTBEAT_EVERY);
}

/**
 * Reports whether a master that has the lease for another leftMs keeps it as long as its holder relies on it. That is also
 * true of a lease that has reached its own end during the lookup.
 *
 * A negative leftMs says that the master has the grant, but not the lease. If that can't have expired yet, another client has
 * released it, which is no loss.
 */
export function keeps(lease: Entry, leftMs: number, now: number): boolean {
  if (leftMs < 0 && now < lease.firstEnd) return true;
  return now + Math.max(leftMs, 0) >= reliedOnUntil(lease);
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
  #lost?: { entry: Entry; at: number };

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

    if (old?.token) entry.firstEnd = old.ttl === entry.ttl ? old.firstEnd : -Infinity;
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
    if (entry?.token && now < reliedOnUntil(entry)) this.#lost = { entry, at: now };
    this.#entries.delete(id);
  }

  /** Returns the last lease that a renewal has found lost, if that was at vouched or later. */
  lostSince(vouched: number): Entry | undefined {
    return this.#lost && this.#lost.at >= vouched ? this.#lost.entry : undefined;
  }

  forget(id: string, now: number): void {
    this.#entries.delete(id);
    this.#used = now;
  }

  /** Returns the entry id as of its last request, if somebody still relies on it. */
  latest(id: string): Entry | undefined {
    return this.#entries.get(id);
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
