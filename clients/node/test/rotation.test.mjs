// Denials from a private server. test/clients rotates the password of a real Redis.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Attempts, decode, responseOf } from "./internals.mjs";
import { stage } from "./stage.mjs";

const DENIAL = "the store redis does not permit it to this server";

// The stage is a shared server, whose 403 becomes the same error as the 502 of a private one.
async function deny(s, count, afterMs) {
  for (let i = 0; i < count; i++) {
    await s.pass(afterMs);
    s.open[0].answer(403, { code: "denied", error: DENIAL });
    await s.pass();
  }
}

test("a waiter retries for a TTL after the first denial of each rotation", async (t) => {
  const s = stage(t);
  const call = s.outcome(s.client.mutex("k").acquire());
  for (const denials of [29, 31]) {
    await s.pass(1000);
    await s.answer(423);
    await deny(s, denials, 1000);
  }
  assert.deepEqual(await call, ["PawlError", 32_000 + 30_000]);
});

test("a wait limit still applies", async (t) => {
  const s = stage(t);
  const call = s.outcome(s.client.mutex("k").acquire({ waitMs: 20_000 }));
  await deny(s, 2, 10_000);
  assert.deepEqual(await call, ["PawlError", 20_000]);
});

test("a candidate may begin during a rotation", async (t) => {
  const s = stage(t);
  const call = s.outcome(s.client.election("k").run(() => {}));
  await deny(s, 3, 10_000);
  s.status = 200;
  await s.pass(250);
  assert.deepEqual(await call, ["done", 30_250]);
});

test("a forbidden key is not retried", async (t) => {
  const s = stage(t);
  const call = s.outcome(s.client.mutex("k").acquire());
  await deny(s, 1, 100);
  assert.deepEqual(await call, ["PawlError", 100]);
});

test("a waiter's first try is retried only if the password has worked before", () => {
  for (const reached of [false, true]) {
    const denied = () => decode("acquire", "", 502, JSON.stringify({ code: "denied", error: DENIAL }), true);
    const attempts = new Attempts({ waitMs: Infinity, ttlMs: 30_000, private: true });
    assert.throws(denied, (error) => Boolean(attempts.after(responseOf(error), 1, reached)) === reached);
  }
});
