// Decides how a multi waits, without a clock or I/O. Go's internal/multiwait has the same rule, with its reasons, and
// clients/testdata/multi-wait.json has the cases for both.

/** The longest that a multi pauses, keeps keys while it queues, or stays in the lobby without tolerating another rival. */
export const BRIEF = 1000;
const LONGEST_PATIENCE = 30_000;
const PAUSE_TRIPS = 32; // the longest pause, in round trips
const MOST_TRIES = 64; // after so many tries, a multi stops pausing
const MOST_TURNS = 3; // after so many turns in a queue, it insists
const TIME_PER_VISIT_AHEAD = 10; // how long a visit expects each earlier one to take

/** Returns for how long a multi with the given wait limit lets later callers overtake it. */
export function patience(limitMs: number): number {
  return Math.min(limitMs / 2, LONGEST_PATIENCE);
}

/** Returns for how long a multi with the given wait limit may pause, from its first round. */
export function pauseTime(limitMs: number): number {
  return limitMs / 6;
}

/** A round of concurrent tries that did not get all keys. */
export interface Round {
  keys: number;
  /** 1 for the first round. */
  number: number;
  /** How many keys were held by others. */
  busy: number;
  /** Shares hold one of the busy keys. */
  shared: boolean;
  /** A try ended in an error other than a busy key. */
  failed: boolean;
  /** See Visit.rival. */
  rival: boolean;
  /** Only a place in the queue protects the holder if the store loses its lock: see Traits.waitersHoldBack. */
  mustQueue: boolean;
  /** How often the multi has queued so far. */
  turns: number;
  /** The round began with the key for which the multi had queued. */
  afterTurn: boolean;
  lastTurnMs: number;
  tookMs: number;
  /** What is left of the pauseTime. */
  pausesLeftMs: number;
  patienceLeftMs: number;
}

/**
 * What follows a round. The multi always gives back the keys after the first one that it did not get.
 *
 * - pause: give back all keys, and sleep for a random time up to limitMs.
 * - queue: wait for the first busy key in the store's queue, and keep the earlier keys for at most limitMs.
 * - insist: keep the earlier keys, and take the others in order.
 */
export interface Step {
  action: "pause" | "queue" | "insist";
  limitMs: number;
}

export function nextStep(round: Round): Step {
  if (round.failed) return { action: "insist", limitMs: 0 };
  if (round.afterTurn && isLastTurn(round)) return { action: "insist", limitMs: 0 };

  const oneBusyKeyAtFirst = round.number === 1 && round.busy === 1;
  if (oneBusyKeyAtFirst) return { action: "queue", limitMs: round.rival ? BRIEF : 0 };

  const pausesLeftMs = Math.min(round.pausesLeftMs, round.patienceLeftMs);
  const hasTriedEnough = round.number * round.keys >= MOST_TRIES || pausesLeftMs <= 0;
  if (round.mustQueue || round.shared || hasTriedEnough) return { action: "queue", limitMs: 0 };

  const roundTrip = Math.max(round.tookMs, 1);
  return { action: "pause", limitMs: Math.min(PAUSE_TRIPS * roundTrip, BRIEF, pausesLeftMs) };
}

function isLastTurn({ keys, turns, shared, lastTurnMs, patienceLeftMs }: Round): boolean {
  return turns >= MOST_TURNS || shared || keys * lastTurnMs >= patienceLeftMs;
}

/** One call of a multi, from its arrival until it fails or releases its keys. Only its Lobby changes it. */
export class Visit {
  admitted = false;
  /** When it was admitted, an admitted visit had one of its keys, and no visit had any other. */
  rival = false;
  /** The most visits that were waiting for one of its keys when it arrived. */
  ahead = 0;
  /** How many admitted visits it tolerates on each key. */
  tolerated = 0;
  /** One for each key. A departure may check thousands of visits, so it looks up no key. */
  demands: Demand[] = [];
  /** The keys on which it does not count: see Lobby.narrow. */
  spared: Demand[] = [];

  /** keys are those that it wants exclusively. wake is called if the departure of another visit admits it. */
  constructor(readonly keys: string[], readonly wake?: () => void) {}

  /** Returns how long it waits before it tolerates a rival. In a backlog, a wait of BRIEF does not mean that one is stuck. */
  firstWait(): number {
    return Math.max(BRIEF, this.ahead * TIME_PER_VISIT_AHEAD);
  }
}

/** The visits that have one key. */
interface Demand {
  readonly key: string;
  /** In any state. */
  visits: number;
  /** Without those that spare the key. */
  admitted: number;
  /** In order of arrival. */
  readonly waiting: Set<Visit>;
}

/** Keeps the multis of one client from competing in the store. It only delays requests. */
export class Lobby {
  readonly #demands = new Map<string, Demand>();

  /** How many keys some visit has. */
  get size(): number {
    return this.#demands.size;
  }

  /** Adds visit, and admits it unless it is blocked. */
  enter(visit: Visit): void {
    visit.demands = visit.keys.map((key) => this.#demand(key));
    for (const demand of visit.demands) {
      visit.ahead = Math.max(visit.ahead, demand.waiting.size);
      demand.visits++;
      demand.waiting.add(visit);
    }
    this.#admitUnlessBlocked(visit);
  }

  /** Lets visit accept one more rival on each key, which may admit it. */
  tolerate(visit: Visit): void {
    visit.tolerated++;
    this.#admitUnlessBlocked(visit);
  }

  /** Admits visit, whatever its rivals. */
  admit(visit: Visit): void {
    if (visit.admitted) return;

    visit.admitted = true;
    const hasRival = visit.demands.some(({ admitted }) => admitted > 0);
    const wanted = visit.demands.filter(({ visits }) => visits > 1);
    visit.rival = hasRival && wanted.length === 1;
    for (const demand of visit.demands) {
      demand.admitted++;
      demand.waiting.delete(visit);
    }
  }

  /** Records that visit queues for key. Until widen is called, it blocks nobody on its other keys. */
  narrow(visit: Visit, key: string): void {
    visit.spared = visit.demands.filter((demand) => demand.key !== key);
    this.#vacate(visit.spared);
  }

  /** Lets visit count on all its keys again. */
  widen(visit: Visit): void {
    for (const demand of visit.spared) demand.admitted++;
    visit.spared = [];
  }

  /** Removes visit, which holds none of its keys. */
  leave(visit: Visit): void {
    this.admit(visit);
    this.widen(visit);
    this.release(visit.keys);
  }

  /** Takes the visit that held keys off them. A visit that has got its keys ends when each was released once. */
  release(keys: string[]): void {
    const demands = keys.map((key) => this.#demand(key));
    for (const demand of demands) {
      demand.visits--;
      if (demand.visits === 0) this.#demands.delete(demand.key);
    }
    this.#vacate(demands);
  }

  /** Takes one admitted visit off demands, and admits those that it has blocked, the oldest of each key first. */
  #vacate(demands: Demand[]): void {
    for (const demand of demands) demand.admitted--;

    for (const demand of demands) {
      for (const next of demand.waiting) {
        if (demand.admitted > next.tolerated) break; // Later visits tolerate no more rivals.
        this.#admitUnlessBlocked(next);
        if (next.admitted) next.wake?.();
      }
    }
  }

  /** Returns the first key that keeps visit waiting, if any. */
  blocker(visit: Visit): string | undefined {
    let blocking: string | undefined;
    let contended = 0;
    for (const { key, admitted, waiting } of visit.demands) {
      if (admitted + waiting.size > 1) contended++;
      if (admitted > visit.tolerated) blocking ??= key;
    }
    return contended > 1 ? blocking : undefined; // A single hot key is better served by its own queue.
  }

  #admitUnlessBlocked(visit: Visit): void {
    if (this.blocker(visit) === undefined) this.admit(visit);
  }

  #demand(key: string): Demand {
    let demand = this.#demands.get(key);
    if (!demand) this.#demands.set(key, (demand = { key, visits: 0, admitted: 0, waiting: new Set() }));
    return demand;
  }
}
