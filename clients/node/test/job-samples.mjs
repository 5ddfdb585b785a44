// Runs the samples for once, elections, handles and nested locks as they are printed, under faults.
//
// job-samples.mjs HANDLE HOLD DOWN, with two samples of clients.md, and the URL of a Redis that is down.
// The other samples are those of the installed type declarations.
import assert from "node:assert/strict";
import { once as event } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { Client, LockHeldError, LockLostError, MemoryClient, UnavailableError } from "pawlock";

const [HANDLE, HOLD, DOWN] = process.argv.slice(2);
const AsyncFunction = (async () => {}).constructor;
const declarations = readFileSync(join(dirname(createRequire(import.meta.url).resolve("pawlock")), "client.d.ts"), "utf8");

function example(call) {
  const all = [...declarations.matchAll(/@example\n(.*?)\*\//gs)].map(([, code]) => code.replace(/^ *\* ?/gm, ""));
  return all.find((code) => code.includes(call)) ?? assert.fail(`no example calls ${call}`);
}

/** Returns a client, and a function that runs a sample on it. The sample's work counts itself, and calls then. */
function setUp(t, client = new MemoryClient()) {
  t.after(() => client.close());
  const counts = { runs: 0 };
  const run = (code, then = () => {}, handle = undefined) => {
    const work = async (argument) => (counts.runs++, then(argument));
    return new AsyncFunction("client", "LockHeldError", "writeReport", "schedule", "update", "sent", code)(client, LockHeldError, work, work, work, handle);
  };
  return { client, counts, run };
}

const aborted = (signal) => signal.aborted || event(signal, "abort");
const fail = () => Promise.reject(new RangeError());

const ONCE = example("client.once(");

test("once: a second run is skipped", async (t) => {
  const { counts, run } = setUp(t);
  await run(ONCE);
  await run(ONCE);
  assert.equal(counts.runs, 1);
});

test("once: an outage is no skip", async (t) => {
  const { counts, run } = setUp(t, new Client(DOWN, { retryMs: 0 }));
  await assert.rejects(run(ONCE), UnavailableError);
  assert.equal(counts.runs, 0);
});

test("once: a busy lock in the job is no skip", async (t) => {
  const { client, run } = setUp(t);
  await client.occupy("inner");
  await assert.rejects(run(ONCE, () => client.mutex("inner", { waitMs: 0 }).acquire()), LockHeldError);
});

test("once: a loss is reported", async (t) => {
  const { client, run } = setUp(t);
  await assert.rejects(run(ONCE, () => client.lose("report")), LockLostError);
});

test("once: a hung job loses its lock before the next period", async (t) => {
  const { client, run } = setUp(t);
  const once = client.once.bind(client);
  client.once = (key, everyMs, { maxHoldMs = Infinity } = {}) => {
    assert.ok(maxHoldMs < everyMs, `got the maximum hold ${maxHoldMs}, want less than the period`);
    return once(key, everyMs, { maxHoldMs: 200 });
  };
  await assert.rejects(run(ONCE, ({ signal }) => aborted(signal)), /maxHoldMs/);
});

const ELECTION = example("client.election(");

test("election: the leader campaigns again after a loss, and resigns after an error", async (t) => {
  const { client, counts, run } = setUp(t);
  const [election, leaders] = [client.election("scheduler"), []];
  await assert.rejects(run(ELECTION, async (signal) => {
    leaders.push(await election.leader());
    if (counts.runs === 2) return fail();
    await client.lose("scheduler");
    await aborted(signal);
  }), RangeError);
  assert.ok(leaders[0].token < leaders[1].token);
  assert.equal(await election.leader(), undefined);
});

test("election: a candidate warns of an outage, and does not lead", async (t) => {
  const { client, counts, run } = setUp(t, new Client(DOWN, { retryMs: 0 }));
  process.on("warning", ({ message }) => message.includes("still waiting") && message.includes("scheduler") && client.close());
  await assert.rejects(run(ELECTION), /closed/);
  assert.equal(counts.runs, 0);
});

const [SENDER, WORKER] = HANDLE.slice(HANDLE.indexOf("const handle")).replace(/console\.log\(.*\);/, "await update();").split("\n\n");

async function sendJob(t) {
  const { client, counts, run } = setUp(t);
  const [handle, lock] = [await run(`${SENDER}\nreturn handle;`), client.mutex("invoice/42")];
  assert.ok(await lock.locked());
  return { client, counts, lock, work: (then) => run(`const handle = sent;\n${WORKER}`, then, handle) };
}

test("handle: a finished job does not run again", async (t) => {
  const { counts, work } = await sendJob(t);
  await work();
  await assert.rejects(work(), LockLostError);
  assert.equal(counts.runs, 1);
});

test("handle: no job starts after a loss", async (t) => {
  const { client, counts, work } = await sendJob(t);
  await client.lose("invoice/42");
  await assert.rejects(work(), LockLostError);
  assert.equal(counts.runs, 0);
});

test("handle: a loss during the job is reported", async (t) => {
  const { client, work } = await sendJob(t);
  await assert.rejects(work(() => client.lose("invoice/42")), LockLostError);
});

test("handle: a failed job releases", async (t) => {
  const { lock, work } = await sendJob(t);
  await assert.rejects(work(fail), RangeError);
  assert.equal(await lock.locked(), false);
});

const KEY = "invoice/42";
const HELPER = HOLD.slice(HOLD.indexOf("async function hold"), HOLD.indexOf("\nawait hold(")).replace("60_000", "0"); // A busy lock fails immediately.

async function defineHold(t) {
  const { client, run } = setUp(t);
  const hold = await run(`${HELPER}\nreturn hold;`);
  const nested = (work) => hold(KEY, null, (outer) => hold(KEY, outer, work));
  return { client, hold, nested, lock: client.mutex(KEY) };
}

test("hold: the lock is held until the outer work ends", async (t) => {
  const { hold, lock } = await defineHold(t);
  await hold(KEY, null, async (outer) => {
    assert.equal(await hold(KEY, outer, (inner) => inner), outer);
    assert.equal(await lock.locked(), true);
  });
  assert.equal(await lock.locked(), false);
});

test("hold: the lease of another key is not reused", async (t) => {
  const { hold, lock } = await defineHold(t);
  assert.equal(await hold("other", null, (other) => hold(KEY, other, () => lock.locked())), true);
});

test("hold: no work starts after a failed acquire", async (t) => {
  const { client, nested } = await defineHold(t);
  const work = t.mock.fn();
  await client.occupy(KEY);
  await assert.rejects(nested(work), LockHeldError);
  assert.equal(work.mock.callCount(), 0);
});

test("hold: no inner work starts after a loss", async (t) => {
  const { client, hold } = await defineHold(t);
  const work = t.mock.fn();
  await assert.rejects(hold(KEY, null, async (outer) => {
    await client.lose(KEY);
    await hold(KEY, outer, work);
  }), LockLostError);
  assert.equal(work.mock.callCount(), 0);
});

test("hold: a released lease is rejected", async (t) => {
  const { hold } = await defineHold(t);
  const released = await hold(KEY, null, (lease) => lease);
  await assert.rejects(hold(KEY, released, () => {}), LockLostError);
});

test("hold: a loss during the inner work is reported", async (t) => {
  const { client, nested } = await defineHold(t);
  await assert.rejects(nested(() => client.lose(KEY)), LockLostError);
});

test("hold: an error in the work releases", async (t) => {
  const { lock, nested } = await defineHold(t);
  await assert.rejects(nested(fail), RangeError);
  assert.equal(await lock.locked(), false);
});

test("hold: an inner error leaves the lock to the outer work", async (t) => {
  const { hold, lock } = await defineHold(t);
  await hold(KEY, null, async (outer) => {
    await assert.rejects(hold(KEY, outer, fail), RangeError);
    assert.equal(await lock.locked(), true);
  });
});
