import assert from "node:assert/strict";
import { test } from "node:test";

import { stage } from "./stage.mjs";

test("reusing an options object changes no client, lock or multi", async (t) => {
  const [ofClient, ofLock, ofMulti] = [{ label: "first" }, { ttlMs: 60_000 }, { waitMs: 500 }];
  const s = stage(t, ofClient);
  const locks = [s.client.mutex("k", ofLock)];
  const multi = s.client.multi(locks, ofMulti);
  [ofClient.label, ofLock.ttlMs, ofMulti.waitMs, locks[0]] = ["second", 1000, 0, s.client.mutex("other")];
  s.status = 200;
  await multi.run(() => {});
  const { key, label, ttl_ms, wait_ms } = s.sent[0];
  assert.deepEqual({ key, label, ttl_ms, wait_ms }, { key: "k", label: "first", ttl_ms: 60_000, wait_ms: 500 });
});
