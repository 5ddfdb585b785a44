// A client's defaults for its locks, on a virtual clock.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, MemoryClient } from "pawlock";

import { stage } from "./stage.mjs";

const DEFAULTS = { ttlMs: 60_000, waitMs: 3000, maxHoldMs: 5000 };
const HANDLE = `pawl1.${globalThis.Buffer.from(JSON.stringify({ k: "k", i: "i", f: 7, w: 1, c: 1, t: 3e10 })).toString("base64url")}`;

for (const [name, begin, want] of [
  ["a mutex", (client) => client.mutex("k").acquire(), [60_000, 3000]],
  ["a lock's own options", (client) => client.semaphore("k", 2, { ttlMs: 90_000, waitMs: Infinity }).acquire(), [90_000, 20_000]],
  ["a once", (client) => client.once("k", 3_600_000).acquire(), [60_000, 0]],
  ["an election", (client) => client.election("k").run(() => {}), [60_000, 20_000]],
  ["a multi", (client) => client.multi([client.mutex("k")]).acquire(), [60_000, 3000]],
  ["a multi with a longer wait", (client) => client.multi([client.mutex("k")], { waitMs: 9000 }).acquire(), [60_000, 9000]],
  ["a multi's call with a longer wait", (client) => client.multi([client.mutex("k")]).acquire({ waitMs: 9000 }), [60_000, 9000]],
  ["a lock's own wait in a multi", (client) => client.multi([client.mutex("k", { waitMs: 4000 })], { waitMs: 9000 }).acquire(), [60_000, 4000]],
  ["a once in a multi", (client) => client.multi([client.once("k", 3_600_000)], { waitMs: 9000 }).acquire(), [60_000, 0]],
]) {
  test(`the TTL and the wait of ${name}`, async (t) => {
    const s = stage(t, DEFAULTS);
    begin(s.client);
    await s.pass();
    assert.deepEqual([s.sent[0].ttl_ms, s.sent[0].wait_ms], want);
  });
}

for (const [name, begin, wantLost] of [
  ["a mutex", (client) => client.mutex("k").acquire(), true],
  ["a once", (client) => client.once("k", 3_600_000).acquire(), true],
  ["a resumed lease", (client) => client.resume(HANDLE), true],
  ["a lock without a limit", (client) => client.mutex("k", { maxHoldMs: Infinity }).acquire(), false],
  ["a leader", (client) => new Promise((won) => client.election("k").run((lease) => new Promise(() => won(lease)))), false],
]) {
  test(`the maximum hold of ${name}`, async (t) => {
    const s = stage(t, DEFAULTS);
    s.status = 200;
    const lease = await begin(s.client);
    await s.pass(5000);
    assert.equal(lease.signal.aborted, wantLost);
  });
}

test("an invalid default is refused at once", () => {
  for (const name of Object.keys(DEFAULTS)) {
    assert.throws(() => new Client("http://127.0.0.1:1", { [name]: -1 }), { name: "RangeError", message: new RegExp(`^${name} of the client is -1`) });
    assert.throws(() => new MemoryClient({ [name]: "5" }), RangeError);
  }
});
