import { List } from "../runtime/list.js";
import { sleep } from "../runtime/timers.js";

const WITHDRAW_FIRST_FOR = 1000; // Slow withdrawals delay the releases of a closing client by at most this.

/** Ends a wait or a lease, and settles when that is done. */
type End = () => Promise<unknown>;

/** A lease that is not lost. */
interface Renewable {
  readonly key: string;
  tryRenew(): Promise<unknown>;
  hurry(): void;
}

/** The lease of a `run`, which releases it even if the client is closed. */
export interface Run {
  readonly key: string;
  /** Resolves when the lease has been released or detached. */
  ended(): Promise<void>;
}

/**
 * Keeps the waits and leases of one client, and ends them in a safe order on close:
 *
 * 1. It withdraws the waiters.
 * 2. It marks each lease as lost, and releases those that no run will release.
 * 3. It disconnects when the last run has released its lock.
 */
export class Keeper {
  /** For each acquire in progress, the function that cancels it. */
  readonly waits = new List<End>();
  /** For each lease, the function that ends it. */
  readonly onClose = new List<End>();
  readonly leases = new List<Renewable>();
  readonly runs = new List<Run>();

  /** Set by close. It resolves when the waits have ended, and the leases without a run are released. */
  closing?: Promise<void>;
  /**
   * Settles when close has withdrawn the waiters, or has stopped waiting for that. Its releases wait for this, because a
   * release could wake one of those waiters, and get it a grant after its withdrawal.
   */
  withdrawing?: Promise<unknown>;
  #disconnected?: Promise<void>;

  /** Makes the leases of these keys find out now whether the store still has their locks. */
  hurry(keys: Set<string>): void {
    for (const lease of this.leases.values()) {
      if (keys.has(lease.key)) lease.hurry();
    }
  }

  /** Ends all waits and leases. It calls disconnect and resolves when the last run has released its lock. */
  close(disconnect: () => Promise<void> | void): Promise<void> {
    if (this.#disconnected) return this.#disconnected;

    // Set both promises first. #endAll aborts the leases' signals before it returns, and their listeners may close the
    // client again. That call must wait for this one, or it would disconnect from the store before the releases are sent.
    let settle!: (closed: Promise<void>) => void;
    this.closing = new Promise((resolve) => (settle = resolve));
    this.#disconnected = this.closing.then(() => this.#disconnectAfterRuns(disconnect));

    settle(this.#endAll());
    return this.#disconnected;
  }

  async #endAll(): Promise<void> {
    const withdrawals = Promise.allSettled(this.waits.values().map((end) => end()));
    if (this.waits.values().length > 0) {
      this.withdrawing = Promise.race([withdrawals, sleep(WITHDRAW_FIRST_FOR, { ref: false })]);
    }

    const releases = this.onClose.values().map((end) => end());
    await Promise.allSettled([withdrawals, ...releases]);
  }

  async #disconnectAfterRuns(disconnect: () => Promise<void> | void): Promise<void> {
    await Promise.all(this.runs.values().map((run) => run.ended()));
    await disconnect();
  }
}
