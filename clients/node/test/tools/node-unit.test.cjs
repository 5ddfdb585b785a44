// Unit tests that enable node:test's fake timers before the import, so that the package never sees the real ones.
const assert = require("node:assert/strict");
const { mock, test } = require("node:test");
const { setImmediate: realImmediate } = require("node:timers");

mock.timers.enable();
const { LockHeldError, LockLostError, MemoryClient } = require("pawlock");

test("a held lock", { timeout: 30_000 }, async () => {
  const locks = new MemoryClient();
  await locks.occupy("k");
  for (const waitMs of [0, 50]) await assert.rejects(locks.mutex("k").acquire({ waitMs }), LockHeldError);
});

test("a lost lock", { timeout: 30_000 }, async () => {
  const locks = new MemoryClient();
  await assert.rejects(locks.mutex("k").run(() => locks.lose("k")), LockLostError);
});

test("requests yield to the event loop", { timeout: 30_000 }, async () => {
  const lock = new MemoryClient().mutex("k");
  let yielded = false;
  realImmediate(() => (yielded = true));
  for (let i = 0; i < 3; i++) await lock.locked();
  assert.ok(yielded);
});
