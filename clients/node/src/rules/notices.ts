// The limit on release requests, for the stores that this package runs itself. See internal/notice.
import { PawlError } from "../errors.js";

/** A store rejects a request for a further holder while this many have not heard theirs. */
export const MAX_UNHEARD = 16;

/** Returns the error of a release request that has not reached all holders, in the words of pawl serve. */
export function noticeLimitError(key: string, unasked: number, holders: number): PawlError {
  const reason = `the store keeps only ${MAX_UNHEARD} release requests that their holders have not heard yet`;
  const advice = "ask again when those have renewed or released";
  return new PawlError(`request release of ${JSON.stringify(key)}: ${unasked} of ${holders} holders got no request, because ${reason}: ${advice}`);
}
