// Checks in with a master, or signs off there. See redis/internal/roll/register.go and lookup.go.
import { now } from "../../runtime/timers.js";
import type { Contact } from "../../store/contact.js";
import type { Request } from "../request.js";
import { keepsBeingReplaced } from "./errors.js";
import { type Entry, keeps } from "./ledger.js";
import { idOf } from "./member.js";
import { RECHECK, type Session, type Sessions } from "./sessions.js";
import type { Greeting, Reply } from "./store.js";

const CONCURRENT_LOOKUPS = 64;

/** How often one call follows a change of master. */
export const MAX_REPEATS = 4;

/** Runs greet.lua. If the master is new, it first looks up the client's leases. The caller must have the session's turn. */
export async function register(sessions: Sessions, session: Session, request: Request): Promise<void> {
  let checked = "";
  let lost: Entry[] = [];
  for (let i = 0; i < MAX_REPEATS; i++) {
    const sent = now();
    // A holder with a long TTL has only just been told, so the pause must count from now.
    const toldNow = lost.some(({ outlastsPause }) => outlastsPause);
    const greeting = {
      known: session.last?.master ?? "", seen: session.last?.seen ?? 0, agoMs: toldNow ? 0 : sent - session.vouched,
      longestMs: sessions.longest, entry: session.entry, next: session.next,
      checked, lost: lost.length > 0, met: sessions.home(session.home).met,
    };
    const reply = await sessions.store.register(request, greeting);
    if (reply.kind === "nameless") return markNameless(sessions, session);
    if (reply.kind === "checkedIn") return checkIn(sessions, session, greeting, sent, reply);

    checked = reply.master;
    lost = lost.concat(await lookForLeases(sessions, session, request, reply));
  }
  throw keepsBeingReplaced(request, false);
}

/** Lets the server grant without tickets, until it is asked again. */
function markNameless(sessions: Sessions, session: Session): void {
  sessions.store.unprotected("it tells scripts no replication ID or run ID");
  sessions.home(session.home).nameless = now() + RECHECK;
  session.reset();
}

/** Records that the master has accepted greeting. */
function checkIn(sessions: Sessions, session: Session, greeting: Greeting, sent: number, reply: Reply & { kind: "checkedIn" }): void {
  const answered = now();
  const home = sessions.store.home(session.slot); // The roll follows a failover.
  if (home && home !== session.home) sessions.session(session.slot, home, answered);

  const { master, ticket } = reply;
  const pause = reply.pause && { earliest: answered + reply.pause.earliest, latest: answered + reply.pause.latest, why: reply.pause.why };
  session.checkedIn({ name: greeting.next, master, ticket, seen: reply.now, announced: greeting.longestMs, pause, sent, answered });
  sessions.home(session.home).met = `${idOf(master)}:${reply.born}`;
}

/** Returns the leases that the master of reply lacks, and tells their holders. */
async function lookForLeases(sessions: Sessions, session: Session, request: Request, reply: Reply & { kind: "look" }): Promise<Entry[]> {
  const { store, ledger } = sessions;
  const { intact, removed } = reply;
  const id = idOf(reply.master);
  session.suspend();
  // After a step back of the clock, a lost entry can pass for a removed one.
  const vouched = intact && !removed ? session.vouched : -Infinity;
  // The slot map may be changing, so a lease is left out only if both the old map and the new one put it elsewhere.
  const newHome = store.home(session.slot);
  const doubted = ledger.doubt(vouched, now())
    .filter(({ home, slot }) => home === session.home || store.home(slot) === newHome);

  // Without its last heartbeat, the master pauses anyway, and a renewal says as much as a lookup.
  const gone = intact ? await missing(sessions, session, request, doubted, id) : doubted;
  tellHolders(gone);
  return gone.concat(ledger.lostSince(session.vouched) ?? []);
}

/** Returns the leases that the master id does not keep as long as their holders rely on them. */
async function missing({ store, ledger, all }: Sessions, session: Session, request: Request, leases: Entry[], id: string): Promise<Entry[]> {
  const gone: Entry[] = [];
  const lookUp = async (lease: Entry): Promise<void> => {
    const { owner, leftMs } = await store.lookup({ ...request, slot: lease.slot }, lease);
    const latest = ledger.latest(lease.id);
    if (!latest) return;

    // The earlier master may have renewed a missing lease during the lookup, so that it has not expired.
    const kept = keeps(leftMs > 0 ? lease : latest, leftMs, now());
    // The earlier master may still answer, which proves nothing, unless the roll has only moved away from it. Another shard has its own roll.
    const apart = store.home(lease.slot) !== store.home(session.slot);
    const safe = owner === id || apart ? kept : [...all.values()].some((other) => other.id === owner && other.covers(0, now()));
    if (!safe) gone.push(lease);
  };
  for (let i = 0; i < leases.length; i += CONCURRENT_LOOKUPS) await Promise.all(leases.slice(i, i + CONCURRENT_LOOKUPS).map(lookUp));
  return gone;
}

/** Makes the holders renew the leases now, so that they learn of a loss. */
function tellHolders(leases: Entry[]): void {
  const keys = new Map<Contact, Set<string>>();
  for (const { holder, key } of leases) keys.set(holder, (keys.get(holder) ?? new Set<string>()).add(key));
  for (const [holder, own] of keys) holder.renewNow?.(own);
}
