import { UnavailableError } from "../errors.js";
import type { Server } from "../requests/server.js";
import { parseHandle } from "../rules/handle.js";
import { ASK_EVERY } from "../rules/holdings.js";
import { now } from "../runtime/timers.js";
import type { Handle } from "../store/store.js";

type Holders = Awaited<ReturnType<Server["holders"]>>;

/** The look-ups of one key. */
interface Turn {
  /** When the one in flight was sent. */
  sentAt: number;
  /** The callers of the next one. */
  waiting: ((holders: Promise<Holders>) => void)[];
}

/**
 * Looks up a client's grants. Unlike a renewal, that does not extend them. One look-up of a key answers for all its grants.
 * It proves nothing to a caller that comes while it is in flight, so those callers share the next one.
 */
export class LookUps {
  readonly #turns = new Map<string, Turn>();

  constructor(private readonly server: Server) {}

  /**
   * Reports whether the store shows a grant among the holders of key. False proves no loss, because the list may be
   * truncated. The result is undefined if the store is unavailable.
   */
  async isListed(key: string, handle: Handle, token: bigint): Promise<boolean | undefined> {
    try {
      const holders = await this.#nextHolders(key);
      // pawl serve hides the claim IDs, so there only the token identifies a grant.
      if (holders.some((holder) => holder.token === Number(token))) return true;

      const { id } = parseHandle(handle.toString());
      return holders.some(({ holder }) => holder === id);
    } catch (error) {
      // Any other error would come again, as from a stub server that only grants, renews and releases.
      return error instanceof UnavailableError ? undefined : false;
    }
  }

  #nextHolders(key: string): Promise<Holders> {
    const turn = this.#turns.get(key) ?? { sentAt: -Infinity, waiting: [] };
    this.#turns.set(key, turn);

    const mayBeLost = now() - turn.sentAt >= ASK_EVERY / 2; // or none is in flight
    if (mayBeLost) void this.#send(key, turn);
    return new Promise((resolve) => turn.waiting.push(resolve));
  }

  async #send(key: string, turn: Turn): Promise<void> {
    const sentAt = now();
    turn.sentAt = sentAt;
    await Promise.resolve(); // Callers that come together join first.

    const holders = this.server.holders(key);
    for (const resolve of turn.waiting.splice(0)) resolve(holders);
    await holders.catch(() => undefined);

    if (turn.sentAt !== sentAt) return; // It has hung, and another has taken its place.
    if (turn.waiting.length > 0) void this.#send(key, turn);
    else this.#turns.delete(key);
  }
}
