// The errors of lease.fence. The program pawl must be in PATH.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryClient, StaleTokenError } from "pawlock";

test("run tells a rejected write from any other end of a lost lock", async (t) => {
  const client = new MemoryClient();
  t.after(() => client.close());
  const [stale, other] = [new StaleTokenError("stale"), new Error("other")];
  for (const lock of [client.mutex("k"), client.multi([client.mutex("k")])]) {
    const failAfterLoss = (error) => lock.run(() => client.lose("k").then(() => Promise.reject(error)));
    await assert.rejects(failAfterLoss(stale), (error) => error === stale);
    await assert.rejects(failAfterLoss(other), { name: "LockLostError", cause: other });
    await assert.rejects(lock.run(() => client.lose("k")), { name: "LockLostError" });
  }
});
