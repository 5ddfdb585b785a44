// A client's place on one roll, without a clock or I/O. See redis/internal/roll/member.go. Times are in milliseconds.

export const HEARTBEAT_EVERY = 500;
export const REGISTER_EVERY = 5000;
export const LONGEST_LEASE = 120_000; // No pause outlasts a longer lease,
export const PACE = 30_000; // so it counts as this long, and is renewed as if it were.
// The limit for a job's period is lower. Otherwise one job that runs every two minutes would lengthen the pause for all locks.
const LONGEST_PERIOD = 60_000;
const TICKET_LIFE = 5000;
const LINGER = 2000;
const PAUSE_POLL = 250;

/** Returns the lease that a client announces for a claim with its own TTL, which a job's period may raise to storedTtl. */
export function announcement(ownTtl: number, storedTtl: number): number {
  const own = ownTtl > LONGEST_LEASE ? PACE : ownTtl;
  const period = storedTtl > LONGEST_PERIOD ? PACE : storedTtl;
  return Math.max(own, period);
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
  /** When the last greeting or heartbeat was sent that succeeded. A master that has it also has all that was answered before. */
  vouched = 0;
  /** The client's name on the roll, or "". */
  entry = "";
  /** The name that it wants there, or "". Each stay has its own, so that a late sign-off is harmless. */
  next = "";
  #present = false;
  #mustRegister = false;

  get id(): string | undefined {
    return this.last && idOf(this.last.master);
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

  heartbeatSuffices(lease: number, now: number): boolean {
    if (!this.#present || this.#mustRegister || !this.last) return false;
    return this.last.announced >= lease && now - this.last.sent < REGISTER_EVERY;
  }

  /** Records the result of a heartbeat: its time, 0 if the master has rejected it, or -1 for an error. */
  recordHeartbeat(seen: number, sent: number): void {
    if (seen > 0 && this.last) {
      this.last.seen = seen;
      this.vouched = sent;
      return;
    }
    this.#mustRegister = true;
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
    this.#mustRegister = false;
  }

  /** Forgets the master, because the client is no witness of what happens there next. */
  reset(): void {
    this.leave();
    this.entry = "";
    this.last = undefined;
  }
}

/** Returns the ID in a master's name, which is "id:run". */
export function idOf(master: string): string {
  return master.split(":")[0] ?? "";
}
