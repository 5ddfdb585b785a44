import assert from "node:assert/strict";
import { test } from "node:test";

import { greet, namer, packageTimers, Seats } from "./internals.mjs";

const [CHECKED_IN, LOOK] = [1, 2];
const [ROLL_SLOT, HOUR] = [0, 3_600_000];

/**
 * Greets the master "new", which has the roll now, with one lease that the master "old" has granted.
 *
 * @param {{ lockHome: string, owner: string, leftMs: number }} lookup the master of the lock's slot by the slot map, the
 *   master that answers the lookup, and how long that one keeps the lease
 * @returns {Promise<{ reported: boolean, told: string[] }>} whether the greeting reports a loss, which pauses the master,
 *   and the keys whose holder must renew at once
 */
async function greetNewMaster({ lockHome, owner, leftMs }) {
  const outcome = { reported: false, told: [] };
  const runner = {
    sharded: true,
    openLink: { connection: { cluster: { masterOf: (slot) => (slot === ROLL_SLOT ? "new" : lockHome) } } },
    async run(_request, script, _keys, args) {
      if (script === "left") return [owner, leftMs];
      const [checked, loss] = args.slice(6);
      if (!checked) return [LOOK, 1, "new:1", 1];
      outcome.reported = loss === "lost";
      return [CHECKED_IN, 1, "new:1", "ticket", 1];
    },
  };
  const now = packageTimers.now();
  const seats = new Seats(runner, { prefix: "lock:" });
  const holder = { renewNow: (keys) => outcome.told.push(...keys) };
  const lease = { id: "id", key: "k", names: namer("lock:")("k"), token: 1, home: "old", ttl: 60_000, holder, sent: now, answered: now };
  seats.ledger.granted(seats.ledger.send(lease.id, now), lease);

  await greet(seats, seats.seat(ROLL_SLOT, "old", now), { op: "acquire", call: { key: "k" }, slot: ROLL_SLOT, end: Infinity });
  return outcome;
}

for (const [name, lookup, lost] of [
  ["the new master has the lease", { lockHome: "new", owner: "new", leftMs: HOUR }, false],
  ["the new master lacks the lease", { lockHome: "new", owner: "new", leftMs: 0 }, true],
  ["the earlier master still answers after a failover", { lockHome: "new", owner: "old", leftMs: HOUR }, true],
  ["only the roll has moved", { lockHome: "old", owner: "old", leftMs: HOUR }, false],
  ["the roll has moved, and the lease is gone", { lockHome: "old", owner: "old", leftMs: 0 }, true],
]) {
  test(`a greeting reports ${lost ? "a" : "no"} loss if ${name}`, async () => {
    assert.deepEqual(await greetNewMaster(lookup), { reported: lost, told: lost ? ["k"] : [] });
  });
}
