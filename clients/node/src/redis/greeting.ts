// Checks in with a master, or signs off there. See redis/greet.go and redis/lookforleases.go.
import { unavailable } from "../protocol.js";
import type { Contact } from "../store.js";
import { now } from "../timers.js";
import { integer, list, unreadable } from "./replies.js";
import { describe, type Request } from "./request.js";
import { type CheckIn, type Entry, keeps, LONGEST_LEASE, type Pause, QUARANTINE_SLACK } from "./roll.js";
import type { Seat, Seats } from "./seats.js";
import { CHECK_LIFE } from "./server-state.js";

const [NAMELESS, CHECKED_IN, LOOK] = [0, 1, 2];
const CONCURRENT_LOOKUPS = 64;
const LEAST_QUARANTINE = 2000;

/** How often one call follows a change of master. */
export const MAX_REPEATS = 4;

/** Runs greet.lua. If the master is new, it first looks for the client's leases. The caller must have the seat's turn. */
export async function greet(seats: Seats, seat: Seat, request: Request): Promise<void> {
  let checked = "";
  let longestLost = 0;
  for (let i = 0; i < MAX_REPEATS; i++) {
    const sent = now();
    const announced = seats.longest;
    const name = seat.next;
    // A holder with a long TTL has only just been told, so the pause must count from now.
    const ago = longestLost > LONGEST_LEASE ? 0 : Math.floor((sent - seat.vouched) * 1000);
    const args = [
      seat.last?.master ?? "", seat.last?.seen ?? 0, ago, announced * 1000, seat.entry, name,
      checked, longestLost > 0 ? "lost" : "", seats.home(seat.home).met,
    ];
    const [code, time, master, ...rest] = list(request, await seats.runner.run(request, "greet", seat.keys, args));

    if (code === NAMELESS) {
      seats.warnOfNoQuarantine("it tells scripts no replication ID or run ID");
      seats.home(seat.home).nameless = now() + CHECK_LIFE;
      seat.reset();
      return;
    }
    if (code === CHECKED_IN) {
      const [ticket, born, earliest, latest, why] = rest;
      const seen = integer(request, time);
      const checkIn: CheckIn = { name, master: String(master), ticket: String(seats.runner.sharded ? master : ticket), seen, announced, sent, answered: now() };
      const local = (at: unknown): number => checkIn.answered + (integer(request, at) - seen) / 1000;
      if (typeof why === "string" && why) checkIn.pause = { earliest: local(earliest), latest: local(latest), why };
      checkIn.pause = explicitPause(seats, local(born), checkIn) ?? checkIn.pause;

      const home = seats.homeOf(seat.slot); // The roll follows a failover.
      if (home && home !== seat.home) seats.seat(seat.slot, home, now());
      seat.checkedIn(checkIn);
      seats.home(seat.home).met = `${idOf(checkIn.master)}:${integer(request, born)}`;
      return;
    }
    if (code !== LOOK) unreadable(request);

    checked = String(master);
    longestLost = Math.max(longestLost, await lookForLeases(seats, seat, request, idOf(checked), rest[0] === 1));
  }
  throw unavailable(`${describe(request)}: the Redis server keeps being replaced`, false);
}

/** Runs left.lua. Returns the ID of the master that has the first key, and how long it keeps the lease that args name. */
export async function left(seats: Seats, request: Request, keys: string[], args: (string | number)[] = []): Promise<[string, number]> {
  const [id, leftMs] = list(request, await seats.runner.run(request, "left", keys, args));
  return [String(id), integer(request, leftMs)];
}

function idOf(master: string): string {
  return master.split(":")[0] ?? "";
}

/** Returns the rest of an explicit quarantine that acquire.lua can't enforce, because its marker is in another slot. */
function explicitPause({ settings: { quarantineMs }, runner, tagged }: Seats, born: number, { answered, pause }: CheckIn): Pause | undefined {
  if (!quarantineMs || !runner.sharded || tagged) return undefined;
  const ends = Math.min(born, answered) + Math.max(quarantineMs + QUARANTINE_SLACK, LEAST_QUARANTINE);
  return ends > answered ? { earliest: ends, latest: Math.max(ends, pause?.latest ?? 0), why: "explicit" } : undefined;
}

/**
 * Tells the holders of the leases that the master id lacks, and returns the longest TTL among them, or 0. intact says that
 * the master has the client's last beat.
 */
async function lookForLeases(seats: Seats, seat: Seat, request: Request, id: string, intact: boolean): Promise<number> {
  seat.suspend();
  // The slot map may be changing, so a lease is left out only if both the old map and the new one put it elsewhere.
  const newHome = seats.homeOf(seat.slot);
  const doubted = seats.ledger.doubt(intact ? seat.vouched : -Infinity, now())
    .filter(({ home, names }) => home === seat.home || seats.homeOf(names.slot) === newHome);

  // Without its last beat, the master pauses anyway, and a renewal says as much as a lookup.
  const gone = intact ? await missing(seats, seat, request, doubted, id) : doubted;
  const keys = new Map<Contact, Set<string>>();
  let longest = seats.ledger.lostSince(seat.vouched);
  for (const { holder, key, ttl } of gone) {
    keys.set(holder, (keys.get(holder) ?? new Set<string>()).add(key));
    longest = Math.max(longest, ttl);
  }
  for (const [holder, own] of keys) holder.renewNow?.(own);
  return longest;
}

/** Returns the leases that the master id does not keep as long as their holders rely on them. */
async function missing(seats: Seats, seat: Seat, request: Request, leases: Entry[], id: string): Promise<Entry[]> {
  const gone: Entry[] = [];
  const lookUp = async (lease: Entry): Promise<void> => {
    const { lock, shares, slot } = lease.names;
    const [owner, leftMs] = await left(seats, { ...request, slot }, [lock, shares], [lease.id, lease.token]);
    // The earlier master may still answer, which proves nothing, unless the roll has only moved away from it. Another shard has its own roll.
    const apart = seats.homeOf(slot) !== seats.homeOf(seat.slot);
    const safe = owner === id || apart ? keeps(lease, leftMs, now()) : [...seats.all.values()].some((other) => other.id === owner && other.covers(0, now()));
    if (!safe && seats.ledger.has(lease.id)) gone.push(lease);
  };
  for (let i = 0; i < leases.length; i += CONCURRENT_LOOKUPS) await Promise.all(leases.slice(i, i + CONCURRENT_LOOKUPS).map(lookUp));
  return gone;
}
