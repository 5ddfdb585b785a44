import { LastPause } from "../rules/last-pause.js";
import { now } from "../runtime/timers.js";

/** What one client has learnt from its requests, and how the store reports to that client. */
export class Contact {
  #reached = false;
  #hasBlocks = true;
  readonly #lastPause = new LastPause();

  /** renewNow renews the client's leases on the given keys ahead of time, because the store may have lost them. */
  constructor(readonly renewNow?: (keys: Set<string>) => void, readonly watch?: StoreWatch) {}

  /** The address is not mistyped: a shared server has accepted a connection, or any other store has itself responded. */
  get reached(): boolean {
    return this.#reached;
  }

  noteReached(): void {
    this.#reached = true;
  }

  /** Whether the store may reserve the blocks of tokens that hand-overs need. */
  get hasBlocks(): boolean {
    return this.#hasBlocks;
  }

  /** Ends this client's hand-overs for good, so that no caller waits for one in vain. */
  forgoBlocks(): void {
    this.#hasBlocks = false;
  }

  /** Records a pause that has delayed an acquire. An old server tells no reason. */
  notePause(pause: PauseSeen, reason: string | undefined): void {
    this.watch?.paused(pause);
    if (reason === undefined || reason === "explicit") return;

    const began = now() - pause.beganAgoMs;
    this.#lastPause.note(began, began + pause.lastsMs);
  }

  /** Returns how much of the last elapsedMs a short pause has taken, which does not count against a wait limit. */
  pausedMs(elapsedMs: number): number {
    const time = now();
    return this.#lastPause.owed(time - elapsedMs, time);
  }
}

/** A pause of Redis that has delayed a request. */
export interface PauseSeen {
  beganAgoMs: number;
  /** As far as is known, from its beginning. */
  lastsMs: number;
  /** At most; 0 if it is over. */
  leftMs: number;
}

/** Hears how the store responds. See observe/store-watch.ts. */
export interface StoreWatch {
  answered(op: string, tookMs: number | undefined, served: boolean): void;
  paused(pause: PauseSeen): void;
}
