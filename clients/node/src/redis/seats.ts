// What a client knows of the rolls of the default quarantine. See redis/attendance.go.
import type { Cancellation } from "../cancellation.js";
import type { Settings } from "./settings.js";
import { rollKeys } from "./names.js";
import { Ledger, Member, PACE } from "./roll.js";
import type { Runner } from "./runner.js";

export const SLOTS = 16384;

/** The client's place on one roll. */
export class Seat extends Member {
  /** The exchange in flight. It never rejects. Only one at a time may change the member. */
  busy?: Promise<unknown>;
  /** Stops waiting for the beat in flight. */
  beat?: Cancellation;
  timer?: NodeJS.Timeout;
  /** When it last was the roll of a key in use. */
  needed = 0;

  constructor(readonly slot: number, readonly keys: string[], public home: string) {
    super();
  }
}

/** What the client knows of one address. */
export class Home {
  /** One, except behind a sharding proxy, or while slots move. */
  readonly seats = new Set<Seat>();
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

export class Seats {
  readonly ledger = new Ledger();
  readonly all = new Map<number, Seat>();
  readonly homes = new Map<string, Home>();
  /** The shortest lease that the client announces. */
  readonly least: number;
  /** The longest lease that it has asked for. */
  longest: number;
  #hasWarned = false;

  constructor(readonly runner: Runner, readonly settings: Settings) {
    this.least = this.longest = Math.min(PACE, settings.quarantineMs || PACE);
  }

  /** The prefix has a hash tag, so all keys are in one slot. */
  get tagged(): boolean {
    return this.settings.prefix.includes("{");
  }

  /** Returns the cluster master of a slot, or "" if there is no cluster, or no connection. */
  homeOf(slot: number): string {
    return this.runner.openLink?.connection.cluster?.masterOf(slot) ?? "";
  }

  home(name: string): Home {
    let home = this.homes.get(name);
    if (!home) this.homes.set(name, (home = new Home()));
    return home;
  }

  /** Returns the slot of the first roll of the master that has the slot of a lock. */
  firstSlot(lockSlot: number): number {
    if (this.tagged) return lockSlot;
    const home = this.homeOf(lockSlot);
    let slot = 0;
    while (this.homeOf(slot) !== home) slot++;
    return slot;
  }

  /** Returns the seat on the roll in slot, and files it under home. */
  seat(slot: number, home: string, now: number): Seat {
    let seat = this.all.get(slot);
    if (!seat) this.all.set(slot, (seat = new Seat(slot, rollKeys(this.settings.prefix, slot), home)));
    this.homes.get(seat.home)?.seats.delete(seat);
    this.home(home).seats.add(seat);
    seat.home = home;
    seat.needed = now;
    return seat;
  }

  warnOfNoQuarantine(why: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    process.emitWarning(`this Redis server has no quarantine, because ${why}, so a restart or a failover can give a lock two holders. ` +
      "Fence your writes, and pass { noQuarantine: true } to end this warning: see docs/stores/redis.md#quarantine", "PawlWarning");
  }
}
