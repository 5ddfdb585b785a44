// Finds the roll of a master. See redis/internal/roll/find.go.
import { now } from "../../runtime/timers.js";
import type { Request } from "../request.js";
import { throwUnlessOneShard } from "./errors.js";
import { RECHECK, type Session, type Sessions, SLOTS } from "./sessions.js";

const NEXT_SLOTS = 16;
const SPREAD_SLOTS = 256;

/** Returns the session on the roll of the master id, which has rejected request, or undefined if that should be sent again. */
export async function findRoll(sessions: Sessions, request: Request, id: string): Promise<Session | undefined> {
  const { store } = sessions;
  const home = store.home(request.slot);
  for (const session of sessions.home(home).sessions) if (session.id === id) return session;

  let failure: unknown;
  let metOthers = false;
  for (const slot of candidates(sessions, request.slot, home)) {
    try {
      const { owner } = await store.lookup({ ...request, slot });
      if (owner === id) return sessions.session(slot, home, now());
      metOthers = true;
    } catch (error) {
      throwUnlessOneShard(error);
      failure = error;
    }
  }
  if (!metOthers && failure instanceof Error) throw failure;

  // The lock may have moved, or its master may have been replaced again.
  const { owner } = await store.lookup(request, request.call.key);
  if (!metOthers || owner !== id || store.home(request.slot) !== home) return undefined;
  store.unprotected("its proxy leaves no place for the marker on the lock's shard");
  sessions.home(home).rollless.set(id, now() + RECHECK);
  return undefined;
}

/** Yields the slots that may have the roll of the master of lockSlot, in the order of preference. */
function* candidates(sessions: Sessions, lockSlot: number, home: string): Generator<number> {
  const { store } = sessions;
  if (sessions.options.oneSlot) {
    yield lockSlot;
    return;
  }
  if (!sessions.hidesSlots(home)) {
    for (let slot = 0, found = 0; slot < SLOTS && found < NEXT_SLOTS; slot++) {
      if (store.home(slot) !== home) continue;
      found++;
      yield slot;
    }
    if (store.home(lockSlot) !== home) return; // The redirections have corrected the slot map.
  }
  // These are 0, 8192, 4096, 12288 and so on.
  for (let i = 0; i < SPREAD_SLOTS; i++) yield parseInt([...i.toString(2)].reverse().join("").padEnd(14, "0"), 2);
}
