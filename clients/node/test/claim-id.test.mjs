import assert from "node:assert/strict";
import crypto from "node:crypto";
import fs from "node:fs";
import { platform } from "node:process";
import { test } from "node:test";

import { isSingleUse, newId } from "./internals.mjs";

const UUID = "7b1f4c1e-52a5-4f0e-9a55-0c8d2f6e3b19";

test("IDs differ although Node's generator repeats itself, as in copies of a memory snapshot", { skip: platform === "win32" }, (t) => {
  t.mock.method(crypto, "randomUUID", () => UUID);
  assert.match(newId(), /^[0-9a-f]{8}-52a5-4f0e-9a55-[0-9a-f]{12}$/);
  assert.notEqual(newId(), newId());
});

test("a process that may not read /dev/urandom uses Node's generator", (t) => {
  t.mock.method(crypto, "randomUUID", () => UUID);
  t.mock.method(fs, "openSync", () => assert.fail("access denied"));
  assert.equal(newId(), UUID);
});

test("only an ID with a digest may be sent again after its release", () => {
  const tails = ["1", "031", "057314159265358979323", "12345678901234567890", "0412345678901234567890"];
  const got = tails.map((tail) => isSingleUse(`a.1/${"0f".repeat(16)}.${tail}`));
  assert.deepEqual(got, [true, true, true, false, false]);
});
