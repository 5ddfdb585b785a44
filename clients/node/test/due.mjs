// Checks that the period of a once counts from its tick: due.mjs URL. Without a URL it uses a MemoryClient.
import assert from "node:assert/strict";
import { argv } from "node:process";

import { Client, LockHeldError, MemoryClient } from "pawlock";

import { target } from "./redis/target.mjs";

const HOUR = 3_600_000;
const client = argv[2] ? new Client(target(argv[2])) : new MemoryClient();
const job = (key, due) => client.once(key, 72 * HOUR, { due }); // Its period is 66 hours.
const ago = (hours) => new Date(Date.now() - hours * HOUR);
const hoursLeft = async (key) => Math.round((await client.mutex(key).holders())[0].leftMs / HOUR);
const nothing = () => {};

for (const [key, due, want] of [
  ["no tick", undefined, 66],
  ["a late run", ago(20), 46],
  ["a tick in the future", ago(-20), 66],
  ["a tick before the last period", ago(200), 11],
  ["the earliest date", new Date(-8.64e15), 11],
]) {
  await job(key, due).run(nothing);
  assert.equal(await hoursLeft(key), want, key);
  await assert.rejects(job(key, due).acquire(), LockHeldError);
}

await client.multi([client.mutex("beside"), job("in a multi", ago(20))]).run(nothing);
assert.equal(await hoursLeft("in a multi"), 46);

const handle = await job("resumed", ago(20)).run((lease) => lease.detach());
await (await client.resume(handle)).release();
assert.equal(await hoursLeft("resumed"), 46);

await client.close();
