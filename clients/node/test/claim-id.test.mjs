import assert from "node:assert/strict";
import crypto from "node:crypto";
import fs from "node:fs";
import { platform } from "node:process";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { isSingleUse, newId } from "./internals.mjs";

const UUID = "7b1f4c1e-52a5-4f0e-9a55-0c8d2f6e3b19";

test("IDs differ although Node's generator repeats itself, as in copies of a memory snapshot", { skip: platform === "win32" }, (t) => {
  t.mock.method(crypto, "randomUUID", () => UUID);
  assert.match(newId(), /^[0-9a-f]{8}-52a5-4f0e-9a55-[0-9a-f]{12}$/);
  assert.notEqual(newId(), newId());
});

test("only the IDs of one tick share a read, so an idle process keeps no digits for a snapshot", { skip: platform === "win32" }, async (t) => {
  t.mock.method(crypto, "randomUUID", () => UUID);
  await setImmediate();
  const reads = t.mock.method(fs, "readSync").mock;
  assert.equal(new Set(Array.from({ length: 40 }, newId)).size, 40);
  assert.equal(reads.callCount(), 2);

  await setImmediate();
  newId();
  assert.equal(reads.callCount(), 3);
});

test("a process that may not read /dev/urandom uses Node's generator", async (t) => {
  await setImmediate();
  t.mock.method(crypto, "randomUUID", () => UUID);
  t.mock.method(fs, "openSync", () => assert.fail("access denied"));
  assert.equal(newId(), UUID);
});

test("only an ID with a digest may be sent again after its release", () => {
  const tails = ["1", "031", "057314159265358979323", "12345678901234567890", "0412345678901234567890"];
  const got = tails.map((tail) => isSingleUse(`a.1/${"0f".repeat(16)}.${tail}`));
  assert.deepEqual(got, [true, true, true, false, false]);
});
