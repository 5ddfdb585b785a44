// Decides when a lease that ends gives its grant to the next caller of its client, without a request. Times are in
// milliseconds.
//
// Python has the same rule, and both must pass clients/testdata/hand-overs.json. It is the part of Go's internal/streak that
// needs no renewal.

/** How many tokens a grant reserves. After a larger block, Redis may keep the key's last token for a day. */
export const BLOCK = 16;

// A grant is recent for this many round trips, within these limits. Passing the key to another client takes two to four.
const RECENT_TRIPS = 8;
const SHORTEST_STREAK = 10;
const LONGEST_STREAK = 100; // A busy process measures a round trip that is far too long.
const STREAKS_PER_TERM = 4; // A streak is then over before the first renewal is due.

const HOPE = 100;
const HOPE_PER_CALLER = 5;
const HOPES_PER_WAIT = 10;

/**
 * Returns how long a caller waits for a hand-over, before it takes its own place in the store's queue. callers is the length
 * of its queue in this process, with itself and the caller that is being served.
 *
 * Hand-overs help only if holds are short. Otherwise this time is lost, because the whole queue has one place in the store.
 */
export function hopeMs(waitMs: number, callers: number): number {
  if (waitMs === Infinity) return Infinity; // Callers without a limit always share one place.
  return Math.min(HOPE + HOPE_PER_CALLER * callers, waitMs / HOPES_PER_WAIT);
}

/**
 * Reports whether a request asks for a block. Unused tokens leave a gap that people see, so a lone caller does not ask.
 *
 * A long poll can't raise its block later. If only followers counted, two callers that take turns would never get one.
 */
export function wantsBlock(wasQueued: boolean, followers: number): boolean {
  return wasQueued || followers > 0;
}

/** What a streak needs of the store's response. */
export interface BlockGrant {
  readonly token: bigint;
  /** How many tokens are reserved, beginning with token. */
  readonly block: number;
  readonly waited_ms: number;
  readonly left_ms: number;
}

/**
 * The leases that share one grant, each with the next token of its block. Its times count from when the granted request was
 * sent.
 *
 * A hand-over sends no request, so it notices neither a lost lock nor the waiters of other clients. The leases therefore
 * follow each other only while the grant is recent.
 */
export class Streak {
  /**
   * Until then, the callers behind the streak send nothing. That is later than the last hand-over, so that a short hold can
   * end first: an acquire that follows the release saves a round trip.
   */
  readonly turnEndsAt: number;
  readonly #endsAt: number;
  readonly #lastToken: bigint;
  #token: bigint;
  #isOver = false;

  constructor(grant: BlockGrant, receivedAt: number) {
    const roundTripMs = receivedAt - grant.waited_ms;
    const recentMs = Math.min(Math.max(RECENT_TRIPS * roundTripMs, SHORTEST_STREAK), LONGEST_STREAK);
    this.#endsAt = Math.min(receivedAt + recentMs, grant.waited_ms + grant.left_ms / STREAKS_PER_TERM);
    this.turnEndsAt = receivedAt + 2 * recentMs;

    this.#token = grant.token;
    this.#lastToken = grant.token + BigInt(grant.block - 1);
  }

  /** The token of the latest lease. */
  get token(): bigint {
    return this.#token;
  }

  /** Reports whether the latest lease, if it is valid and its work is over, may give the grant to a waiter. */
  mayHandOver(now: number): boolean {
    if (this.#isOver) return false;
    if (this.#token >= this.#lastToken) return false;
    return now < this.#endsAt;
  }

  /** Records that a waiter has got the grant, with the next token. */
  handedOver(): void {
    this.#token++;
  }

  /**
   * Allows no more hand-overs. Call it before any renewal, because only the current lease learns the response. A loss, a
   * release request, a detach and a rival in the client's Holdings all come with a renewal.
   */
  end(): void {
    this.#isOver = true;
  }
}
