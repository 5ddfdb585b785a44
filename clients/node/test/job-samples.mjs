// Runs the samples for once, elections and handles as they are printed, under faults.
//
// job-samples.mjs HANDLE DOWN, with the sample of clients.md, and the URL of a Redis that is down.
// The other samples are those of the installed type declarations.
import assert from "node:assert/strict";
import { once as event } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { Client, LockHeldError, LockLostError, MemoryClient, UnavailableError } from "pawlock";

const [HANDLE, DOWN] = process.argv.slice(2);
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
    return new AsyncFunction("client", "LockHeldError", "sendReport", "schedule", "pay", "sent", code)(client, LockHeldError, work, work, work, handle);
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
  process.on("warning", ({ message }) => message.includes("will retry") && message.includes("scheduler") && client.close());
  await assert.rejects(run(ELECTION), /closed/);
  assert.equal(counts.runs, 0);
});

const [SENDER, WORKER] = HANDLE.slice(HANDLE.indexOf("const handle")).replace(/console\.log\(.*\);/, "await pay();").split("\n\n");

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
