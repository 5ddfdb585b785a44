// Counts the connections that a client opens in an idle second: idle.mjs URL.
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { argv } from "node:process";
import { mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Client } from "pawlock";

import { target } from "./target.mjs";

const client = new Client(target(argv[2]));
await client.mutex("k", { ttlMs: 3_600_000, waitMs: 60_000 }).run(() => {});
const dials = mock.method(Socket.prototype, "connect").mock;
await sleep(1000);
assert.ok(dials.callCount() <= 1, `got ${dials.callCount()} connections, want one slot refresh at most`);
await client.close();
