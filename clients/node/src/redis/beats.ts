// Keeps a client on its rolls, and takes it off again. See redis/beat.go and redis/knock.go.
import { Cancellation } from "../cancellation.js";
import { newName } from "../claim-id.js";
import { clearInterval, clearTimeout, now, setInterval, setTimeout } from "../timers.js";
import { greet } from "./greeting.js";
import { ignore } from "./library.js";
import { inTime, type Request } from "./request.js";
import { BEAT, GREET_EVERY } from "./roll.js";
import { type Seat, type Seats, SLOTS } from "./seats.js";

const BEAT_RETRY = 250;
const BEAT_TIMEOUT = 10_000; // It is long, because a timeout replaces the connection, and new TLS handshakes prolong a stall.
const GIVE_UP_AFTER = 60_000; // how long an idle client tries to sign off
const SIGN_OFF_TIMEOUT = 1000;

/** The clients that are on a roll. A program need not close them, so they sign off when it has nothing left to do. */
const attending = new Set<Beats>();

function signOffIdleClients(): void {
  for (const beats of attending) beats.signOffIfIdle();
  attending.clear();
}

/** Calls exchange when no other uses seat. */
export async function inTurn<T>(seat: Seat, request: Request, exchange: () => Promise<T>): Promise<T> {
  while (seat.busy) {
    // A beat may hang on a dead connection, and its timeout is longer than the caller's.
    await inTime(request, seat.busy).catch((error: unknown) => {
      seat.beat?.abort();
      throw error;
    });
  }
  const result = exchange().finally(() => (seat.busy = undefined));
  seat.busy = result.catch(ignore);
  return result;
}

export class Beats {
  readonly #seats: Seats;
  #trackedAt = now();
  #reloading = false;

  constructor(seats: Seats) {
    this.#seats = seats;
  }

  /** Makes the client want a place on the roll of seat, and plans a beat. */
  join(seat: Seat, firstBeat = BEAT): void {
    seat.next ||= newName();
    this.#plan(seat, firstBeat);
    if (attending.size === 0) process.once("beforeExit", signOffIdleClients);
    attending.add(this);
  }

  signOffIfIdle(): void {
    if (!this.#seats.ledger.inUse(now())) void this.signOff(() => !this.#seats.ledger.inUse(now()));
  }

  /** Takes the client off its rolls, if it may leave. It returns undefined if the client is on none. */
  signOff(mayLeave: () => boolean): Promise<unknown> | undefined {
    const active = [...this.#seats.all.values()].filter((seat) => seat.active);
    if (active.length === 0) return undefined;

    return Promise.all(active.map(async (seat) => {
      const request = requestFor(seat, SIGN_OFF_TIMEOUT, false);
      await inTurn(seat, request, async () => {
        if (!mayLeave()) return;
        seat.leave();
        if (seat.entry) await greet(this.#seats, seat, request).catch(ignore);
      }).catch(ignore);
      if (mayLeave()) this.#forget(seat);
    }));
  }

  #forget(seat: Seat): void {
    seat.reset();
    clearTimeout(seat.timer);
    seat.timer = undefined;
    if ([...this.#seats.all.values()].some(({ active }) => active)) return;
    if (attending.delete(this) && attending.size === 0) process.off("beforeExit", signOffIdleClients);
  }

  #plan(seat: Seat, ms: number): void {
    seat.timer ??= setTimeout(() => void this.#beat(seat), ms).unref();
  }

  async #beat(seat: Seat): Promise<void> {
    this.#trackSlots();
    const signal = new Cancellation();
    const request = requestFor(seat, BEAT_TIMEOUT, true, signal);
    const knocks = setInterval(() => this.#seats.runner.knock(seat.keys, () => seat.beat === signal && !signal.aborted, () => signal.abort()), BEAT).unref();
    const failed = await inTurn(seat, request, async () => {
      seat.beat = signal;
      await this.#exchange(seat, request).finally(() => (seat.beat = undefined));
    }).then(() => false, () => true);
    clearInterval(knocks);

    clearTimeout(seat.timer);
    seat.timer = undefined;
    const hopeless = failed && !seat.busy && this.#unneededFor(seat) > (seat.entry ? GIVE_UP_AFTER : 0);
    if (hopeless || !seat.active) this.#forget(seat);
    else this.#plan(seat, failed && seat.entry ? BEAT_RETRY : BEAT);
  }

  /** Sends a beat, a greeting or the sign-off. */
  async #exchange(seat: Seat, request: Request): Promise<void> {
    const sent = now();
    const idle = this.#unneededFor(seat);
    if (!seat.entry && idle > 0) seat.reset(); // Its greeting has failed, and no caller is left.
    if (!seat.active) return;
    const mustReport = this.#seats.ledger.lostSince(seat.vouched) > 0; // That may start a pause, which the client must stay for.
    if (mustReport || seat.stays(idle, sent)) this.join(seat);
    else seat.leave();

    if (seat.last && seat.mayBeat(this.#seats.longest, sent)) {
      const seen = await this.#seats.runner.run(request, "beat", seat.keys, [seat.last.ticket, seat.entry, seat.last.seen]).catch((error: unknown) => {
        seat.beaten(-1, sent);
        throw error;
      });
      seat.beaten(Number(seen), sent);
      if (Number(seen) > 0) return;
    }
    await greet(this.#seats, seat, request);
  }

  #unneededFor(seat: Seat): number {
    const time = now();
    const idle = this.#seats.ledger.idle(time);
    return this.#seats.runner.sharded ? Math.max(idle, time - seat.needed - 2 * GREET_EVERY) : idle;
  }

  /** Joins the current roll of each master in use, because a roll does not follow the slots. It also prunes the ledger. */
  #trackSlots(): void {
    const seats = this.#seats;
    const time = now();
    if (time - this.#trackedAt < GREET_EVERY) return;
    this.#reloading = !this.#reloading;
    if (this.#reloading) { // No request is redirected when a lower slot arrives, so ask, and go on at the next beat.
      seats.runner.openLink?.connection.cluster?.reload();
      return;
    }

    this.#trackedAt = time;
    const slotOn = new Map(seats.ledger.current(time).map(({ names: { slot } }) => [seats.homeOf(slot), slot]));
    for (const [name, home] of seats.homes) {
      if (time - home.used < GREET_EVERY && seats.homeOf(home.lastSlot) === name) slotOn.set(name, home.lastSlot);
    }
    if (!seats.runner.sharded) return;
    if (!seats.runner.openLink) { // Without a slot map, every roll may be needed.
      for (const seat of seats.all.values()) seat.needed = time;
      return;
    }
    for (const [name, slot] of slotOn) {
      const first = seats.seat(seats.firstSlot(slot), name, time);
      const hidesSlots = seats.homeOf(0) === name && seats.homeOf(SLOTS - 1) === name;
      if (hidesSlots) for (const seat of seats.home(name).seats) seat.needed = time;
      if (seats.ledger.inUse(time) && time >= seats.home(name).nameless) this.join(first, 0);
    }
  }
}

function requestFor({ slot, keys }: Seat, timeoutMs: number, background: boolean, signal?: Cancellation): Request {
  const call = { key: keys[1] ?? "", timeoutMs, signal, contact: { reached: false, warnedOfOutage: false } };
  return { op: "beat", call, slot, end: now() + timeoutMs, background };
}
