// What a client knows of the rolls that it uses. See redis/internal/roll/client.go.
import type { Cancellation } from "../../runtime/cancellation.js";
import { ignore } from "../library.js";
import { inTime, type Request } from "../request.js";
import { Ledger } from "./ledger.js";
import { Member } from "./member.js";
import { Prober } from "./probe.js";
import type { RollStore } from "./store.js";

export const SLOTS = 16384;
/** How long a server counts as having no quarantine. */
export const RECHECK = 60_000;

export interface RollOptions {
  /** The shortest lease to announce. */
  leastMs: number;
  /** The store is a cluster, or a sharding proxy. */
  sharded: boolean;
  /** The prefix has a hash tag, so all locks are in one slot. */
  oneSlot: boolean;
}

/** The client's place on one roll. */
export class Session extends Member {
  readonly prober = new Prober();
  /** The exchange in flight. It never rejects. Only one at a time may change the member. */
  busy?: Promise<unknown>;
  /** Stops waiting for the heartbeat in flight. */
  heartbeat?: Cancellation;
  timer?: NodeJS.Timeout;
  /** When it last was the roll of a key in use. */
  needed = 0;

  constructor(readonly slot: number, public home: string) {
    super();
  }

  /** Calls exchange when no other uses this session. */
  async inTurn<T>(request: Request, exchange: () => Promise<T>): Promise<T> {
    while (this.busy) {
      // A heartbeat may hang on a dead connection, and its timeout is longer than the caller's.
      await inTime(request, this.busy).catch((error: unknown) => {
        this.heartbeat?.abort();
        throw error;
      });
    }
    const result = exchange().finally(() => (this.busy = undefined));
    this.busy = result.catch(ignore);
    return result;
  }
}

/** What the client knows of one address. */
export class Home {
  /** One, except behind a sharding proxy, or while slots move. */
  readonly sessions = new Set<Session>();
  /** For each ID, until when a shard behind a proxy counts as having no place for a roll. */
  readonly rollless = new Map<string, number>();
  /** "id:born" of the master that was greeted last. */
  met = "";
  /** When a request last went there, and for which slot. */
  used = -Infinity;
  lastSlot = 0;
  /** Until when the server counts as having no ID. */
  nameless = 0;
}

export class Sessions {
  readonly ledger = new Ledger();
  readonly all = new Map<number, Session>();
  readonly homes = new Map<string, Home>();
  /** The longest lease that the client has asked for. */
  longest: number;

  constructor(readonly store: RollStore, readonly options: RollOptions) {
    this.longest = options.leastMs;
  }

  home(name: string): Home {
    let home = this.homes.get(name);
    if (!home) this.homes.set(name, (home = new Home()));
    return home;
  }

  /** Returns the session on the first roll of the master that has the slot of a lock. */
  first(lockSlot: number, now: number): Session {
    const home = this.store.home(lockSlot);
    if (this.options.oneSlot) return this.session(lockSlot, home, now);

    let slot = 0;
    while (this.store.home(slot) !== home) slot++;
    return this.session(slot, home, now);
  }

  /** Returns the session on the roll in slot, and files it under home. */
  session(slot: number, home: string, now: number): Session {
    let session = this.all.get(slot);
    if (!session) this.all.set(slot, (session = new Session(slot, home)));
    this.homes.get(session.home)?.sessions.delete(session);
    this.home(home).sessions.add(session);
    session.home = home;
    session.needed = now;
    return session;
  }

  /** Reports whether the slot map gives all slots to home, as a sharding proxy does. */
  hidesSlots(home: string): boolean {
    return this.store.home(0) === home && this.store.home(SLOTS - 1) === home;
  }
}
