import { UnavailableError } from "../errors.js";
import type { Server } from "../requests/server.js";
import { parseHandle } from "../rules/handle.js";
import type { Handle } from "../store/store.js";

/**
 * Reports whether the store shows a grant among the holders of key. Unlike a renewal, that does not extend it. The result
 * is undefined if the store is unavailable.
 */
export async function isListed(server: Server, key: string, handle: Handle, token: bigint): Promise<boolean | undefined> {
  try {
    const holders = await server.holders(key);
    // pawl serve hides the claim IDs, so there only the token identifies a grant.
    if (holders.some((holder) => holder.token === Number(token))) return true;

    const { id } = parseHandle(handle.toString());
    return holders.some(({ holder }) => holder === id);
  } catch (error) {
    // Any other error would come again, as from a stub server that only grants, renews and releases.
    return error instanceof UnavailableError ? undefined : false;
  }
}
