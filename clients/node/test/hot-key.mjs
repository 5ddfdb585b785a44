// Callers of two clients share one key on a real store: hot-key.mjs URL blocks|no-blocks [PROGRAM].
// With PROGRAM, it prints "inherited" while an heir holds the key, and then waits for a line of input.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { argv, stdin, stdout } from "node:process";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client, LockHeldError } from "pawlock";

import { target } from "./redis/target.mjs";

const HOUR = 3_600_000;
const [url, blocks, program] = argv.slice(2);
const open = () => new Client(target(url), { ttlMs: 60_000, ...(program && { program }) });
const [client, other] = [open(), open()];
const key = randomUUID();
const lock = client.mutex(key);

/** Checks that the key has one holder at a time, and that its tokens rise. */
async function compete() {
  let [inside, last] = [0, 0n];
  const work = async ({ token }) => {
    assert.equal(++inside, 1);
    assert.ok(token > last, `got the token ${token} after ${last}`);
    last = token;
    await nextTurn();
    inside--;
  };

  const locks = [client, other].flatMap((one) => [one.mutex(key), one.mutex(key, { waitMs: HOUR })]);
  await Promise.all(locks.flatMap((one) => [one.run(work), one.run(work), one.run(work), one.run(work)]));
}

/** Returns the last two leases of three callers, and whether the last has a token that the store never granted. */
async function passOn() {
  const [first, second, third] = [lock.acquire(), lock.acquire(), lock.acquire()];
  await (await first).release();
  const giver = await second;
  await giver.release();

  const lease = await third;
  const [stored] = await lock.holders();
  return { giver, lease, isInherited: stored.token !== lease.token };
}

/** A streak is short, so a busy machine may need several rounds. */
async function inherit() {
  for (;;) {
    const { giver, lease, isInherited } = await passOn();
    if (isInherited) return [giver, lease];
    await lease.release();
  }
}

await compete();
if (blocks === "blocks") {
  const [giver, heir] = await inherit();
  assert.equal(heir.token, giver.token + 1n);
  if (program) {
    stdout.write("inherited\n");
    await once(stdin, "data");
    stdin.destroy();
  }

  await giver.release();
  await assert.rejects(other.mutex(key, { waitMs: 0 }).acquire(), LockHeldError);
  await heir.renew();

  const resumed = await other.resume(await heir.detach());
  assert.equal(resumed.token, heir.token);
  await resumed.release();
  await other.mutex(key).run(({ token }) => assert.ok(token >= giver.token + 16n));
} else {
  const { lease, isInherited } = await passOn();
  assert.equal(isInherited, false);
  await lease.release();
}

await compete();
assert.deepEqual(await lock.holders(), []);
await Promise.all([client.close(), other.close()]);
stdout.write("done\n");
