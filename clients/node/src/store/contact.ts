/** What one client has learnt from its requests, and how the store reports to that client. */
export class Contact {
  #reached = false;
  #hasWarned = false;
  #hasBlocks = true;

  /** renewNow renews the client's leases on the given keys ahead of time, because the store may have lost them. */
  constructor(readonly renewNow?: (keys: Set<string>) => void, readonly watch?: StoreWatch) {}

  /** The address is not mistyped: a shared server has accepted a connection, or any other store has itself responded. */
  get reached(): boolean {
    return this.#reached;
  }

  noteReached(): void {
    this.#reached = true;
  }

  /** Records that the store has served a request, which ends any outage. */
  noteServed(): void {
    this.#reached = true;
    this.#hasWarned = false;
  }

  /** Whether the store may reserve the blocks of tokens that hand-overs need. */
  get hasBlocks(): boolean {
    return this.#hasBlocks;
  }

  /** Ends this client's hand-overs for good, so that no caller waits for one in vain. */
  forgoBlocks(): void {
    this.#hasBlocks = false;
  }

  /** Emits the warning, unless another waiter has warned of the same outage. */
  warnOfOutage(message: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    process.emitWarning(message, "PawlWarning");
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
