// What close has sent by the time it resolves. The process may exit right after it.
import assert from "node:assert/strict";
import { test } from "node:test";

import { stage, times } from "./stage.mjs";

test("close reports the loss immediately, but withdraws the waiters before it releases", async (t) => {
  const s = stage(t);
  const [lease] = await s.hold(1);
  times(3, () => s.outcome(s.client.mutex(lease.key).acquire({ waitMs: 5000 })));
  await s.pass();
  const closed = s.client.close();
  assert.ok(lease.signal.aborted);
  const rounds = [];
  for (await s.pass(); s.open.length; await s.answer(200)) rounds.push(s.open.map((r) => r.op).join());
  assert.deepEqual(rounds, ["withdraw,withdraw,withdraw", "release"]);
  await closed;
});

test("slow withdrawals delay the releases by one second at most", async (t) => {
  const s = stage(t);
  await s.hold(1);
  times(60, (i) => s.outcome(s.client.mutex(`k${i}`).acquire()));
  await s.pass();
  s.client.close();
  await s.pass(900);
  await s.answer(200);
  await s.pass(100);
  assert.deepEqual(["withdraw", "release"].map(s.count), [16, 1]);
});

test("close waits for the release of a lease that was lost before", async (t) => {
  const s = stage(t);
  s.status = 200;
  const lease = await s.client.mutex("k").acquire({ maxHoldMs: 100 });
  s.status = undefined;
  await s.pass(100);
  s.outcome(lease.release());
  const closed = s.outcome(s.client.close());
  await s.pass(500);
  await s.answer(200);
  assert.deepEqual(await closed, ["done", 600]);
});
