// How a multi waits. Go and Python are tested with the same cases.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { URL } from "node:url";

import { LockHeldError, MemoryClient, PawlError } from "pawlock";

import { ASSUMED_TRAITS, Lobby, nextStep, patience, pauseTime, Visit } from "./internals.mjs";
import { stage as sharedServer, times } from "./stage.mjs";

const cases = JSON.parse(readFileSync(new URL("../../testdata/multi-wait.json", import.meta.url), "utf8"));

test("the patience is half of the limit, and has a limit itself", () => {
  for (const { limitMs, patienceMs } of cases.patience) assert.equal(patience(limitMs ?? Infinity), patienceMs);
});

test("pauses get a sixth of the limit", () => {
  for (const { limitMs, pauseMs } of cases.patience) assert.equal(pauseTime(limitMs ?? Infinity), pauseMs ?? Infinity);
});

for (const { name, round, action, limitMs } of cases.rounds) {
  test(`the next step: ${name}`, () => assert.deepEqual(nextStep({ ...cases.usualRound, ...round }), { action, limitMs }));
}

for (const { name, steps, rivals } of cases.lobbies) {
  test(`the lobby: ${name}`, () => {
    const [lobby, visits, awake] = [new Lobby(), new Map(), new Set()];
    const names = (matches) => [...visits.keys()].filter(matches).join("");
    for (const step of steps) {
      if (step.do === "enter") visits.set(step.visit, Object.assign(new Visit(step.keys), { wake: () => awake.add(step.visit) }));
      const visit = visits.get(step.visit);
      lobby[step.do](visit, step.key);
      if (visit.admitted) awake.add(step.visit);
      if (step.do === "leave") visits.delete(step.visit);
      assert.equal(names((each) => awake.has(each)), step.admitted);
    }
    assert.equal(names((each) => visits.get(each).rival), rivals);

    for (const visit of visits.values()) lobby.leave(visit);
    assert.equal(lobby.size, 0);
  });
}

/** Stands for a store such as Redis, on which a multi may pause and wait in the lobby. */
function stage(t) {
  ASSUMED_TRAITS.waitersHoldBack = false;
  t.after(() => (ASSUMED_TRAITS.waitersHoldBack = true));
  return sharedServer(t);
}

const multiOf = (client, keys, options) => client.multi([...keys].map((key) => client.mutex(key)), options);

/** Answers requests for ms: it grants all keys but the busy ones, whose waiters stay unanswered. Returns the keys that are held. */
async function serve(s, busy, ms) {
  for (const end = s.now + ms; s.now < end; await s.pass(10)) {
    for (const r of s.open) {
      const isBusy = r.op === "acquire" && busy.includes(r.key);
      if (isBusy && r.wait_ms === 0) r.answer(423, { holders: [] });
      else if (!isBusy) r.answer(200, { token: 7, left_ms: 3_600_000, waited_ms: 0, handle: (r.granted = r.key) });
    }
  }
  const count = (matches) => s.sent.filter(matches).length;
  return [..."abcz"].filter((key) => count((r) => r.granted === key) > count((r) => r.op === "release" && r.handle === key)).join("");
}

for (const busy of ["b", "bc"]) {
  test(`a multi that waits for ${busy} holds nothing, and then stops polling`, async (t) => {
    const s = stage(t);
    const outcome = s.outcome(multiOf(s.client, "abc").acquire());
    assert.equal(await serve(s, busy, 9000), "");
    assert.deepEqual(s.open.map(({ key, wait_ms }) => [key, wait_ms > 0]), [["b", true]]);

    assert.equal(await serve(s, "", 100), "abc");
    assert.equal((await outcome)[0], "done");
  });
}

test("beside a rival for one key, a multi keeps its earlier key for a second, and never a later one", async (t) => {
  const s = stage(t);
  void s.outcome(multiOf(s.client, "bz").acquire());
  await serve(s, "b", 100);
  void s.outcome(multiOf(s.client, "abc").acquire());
  assert.deepEqual([await serve(s, "b", 900), await serve(s, "b", 300)], ["a", ""]);
  await serve(s, "", 100);
  s.status = 200;
  await s.client.close();
});

test("a multi without a limit insists after three turns, and then holds no later key", async (t) => {
  const s = stage(t);
  const outcome = s.outcome(multiOf(s.client, "abc").acquire());
  const waitsFor = async (key) => {
    let held;
    do held = await serve(s, key, 10);
    while (!s.open.some((r) => r.key === key && r.wait_ms > 0));
    return held;
  };
  assert.deepEqual([await waitsFor("b"), await waitsFor("c"), await waitsFor("a"), await waitsFor("b")], ["", "", "", "a"]);
  await serve(s, "", 100);
  assert.equal((await outcome)[0], "done");
});

test("a multi pauses for a sixth of its limit, which begins after the lobby", async (t) => {
  const s = stage(t);
  t.mock.method(Math, "random", () => 0.99);
  const first = multiOf(s.client, "ab").acquire();
  await serve(s, "", 100);
  const outcome = s.outcome(multiOf(s.client, "ab", { waitMs: 6000 }).run(() => {}));
  const isQueued = () => s.open.some((r) => r.wait_ms > 0);

  await serve(s, "ab", 1950); // It leaves the lobby after a second.
  assert.equal(isQueued(), false);
  await serve(s, "ab", 150);
  assert.equal(isQueued(), true);
  await Promise.all([(await first).release(), outcome, serve(s, "", 100)]);
});

test("a multi whose earlier key others want too does not keep it", async (t) => {
  const s = stage(t);
  const outcomes = times(2, () => s.outcome(multiOf(s.client, "ab", { waitMs: 60_000 }).run(() => {})));
  assert.equal(await serve(s, "b", 500), "");
  assert.deepEqual(s.open.map(({ key }) => key), ["b", "b"]);
  await Promise.all([...outcomes, serve(s, "", 300)]);
});

test("a key that is released early delays no other multi, and the other keys still do", async (t) => {
  const s = stage(t);
  s.status = 200;
  const first = await multiOf(s.client, "abcz").acquire();
  const outcomes = ["ab", "cz"].map((keys) => s.outcome(multiOf(s.client, keys).run(() => {})));
  await Promise.all([..."cz"].map((key) => first.lease(key).release()));
  await s.pass(500);
  await first.release();
  await s.pass(2000);
  assert.deepEqual(await Promise.all(outcomes), [["done", 500], ["done", 0]]);
});

test("keys that are released together go to the oldest multi", async (t) => {
  const s = stage(t);
  s.status = 200;
  const first = await multiOf(s.client, "abcz").acquire();
  const order = [];
  const runs = [];
  for (const keys of ["abcz", "ab"]) {
    runs.push(multiOf(s.client, keys).run(() => order.push(keys)));
    await s.pass();
  }

  s.status = undefined;
  const released = first.release();
  await s.pass();
  await s.answer(200, s.open.slice(0, 2));
  await Promise.all([released, ...runs, serve(s, "", 200)]);
  assert.deepEqual(order, ["abcz", "ab"]);
});

test("behind a backlog, a multi waits longer before it tolerates a rival", async (t) => {
  const s = stage(t);
  s.status = 200;
  await multiOf(s.client, "ab").acquire();
  const tolerate = t.mock.method(Lobby.prototype, "tolerate", () => {});
  const outcomes = times(200, () => s.outcome(multiOf(s.client, "ab").acquire()));
  await s.pass(1505);
  assert.equal(tolerate.mock.callCount(), 151);
  await Promise.all([s.client.close(), ...outcomes]);
});

for (const [busy, outcome, tries] of [["k0000", LockHeldError.name, 257], ["none", "done", 600]]) {
  test(`after its limit, a wide multi starts further tries only while all keys are free: ${busy} is busy`, async (t) => {
    const s = stage(t);
    const keys = times(600, (i) => `k${String(i).padStart(4, "0")}`);
    const ended = s.outcome(multiOf(s.client, keys, { waitMs: 100 }).acquire());
    await s.pass(100);
    s.serve = (r) => r.answer(r.key === busy && r.op === "acquire" ? 423 : 200);
    s.open.forEach(s.serve);
    assert.equal((await ended)[0], outcome);
    assert.equal(s.sent.filter(({ op }) => op === "acquire").length, tries);
    await s.client.close();
  });
}

test("after a failed try, a wide multi starts no further one", async (t) => {
  const s = stage(t);
  const keys = times(300, (i) => `k${String(i).padStart(4, "0")}`);
  s.serve = (r) => r.answer(r.key === "k0000" && r.op === "acquire" ? 403 : 200);
  const [outcome] = await s.outcome(multiOf(s.client, keys).acquire());
  assert.notEqual(outcome, "done");
  assert.equal(s.sent.some(({ key }) => key === "k0299"), false);
  await s.client.close();
});

test("on a shared server, a multi neither pauses nor waits in the lobby", async (t) => {
  const s = sharedServer(t);
  t.mock.method(Math, "random", () => 0.99);
  const first = multiOf(s.client, "ab").acquire();
  await serve(s, "", 100);
  const second = multiOf(s.client, "ab").run(() => {});
  await serve(s, "ab", 30);
  assert.deepEqual(s.open.map(({ key, wait_ms }) => [key, wait_ms > 0]), [["a", true]]);
  await Promise.all([(await first).release(), second, serve(s, "", 100)]);
});

test("queued multis do not delay one on free keys", async (t) => {
  const s = stage(t);
  const queued = times(4, () => s.outcome(multiOf(s.client, "abc").acquire()));
  await serve(s, "a", 300);
  const free = s.outcome(multiOf(s.client, "bc").run(() => {}));
  assert.equal(await Promise.race([free.then(([how]) => how), serve(s, "a", 100).then(() => "waiting")]), "done");
  s.status = 200;
  await Promise.all([s.client.close(), serve(s, "", 100), ...queued]);
});

test("the multis of one client do not compete in the store", async (t) => {
  const s = stage(t);
  const runs = Promise.all(times(10, () => multiOf(s.client, "ab").run(() => {})));
  await serve(s, "", 1000);
  await runs;
  assert.deepEqual(s.sent.filter(({ op }) => op === "acquire").map(({ wait_ms }) => wait_ms), times(20, () => 0));
});

for (const [ending, end, name] of [
  ["an abort", (_, controller) => controller.abort(new LockHeldError("of another lock")), LockHeldError.name],
  ["a close", (s) => void s.client.close(), PawlError.name],
]) {
  test(`${ending} ends a pause and a wait in the lobby immediately`, async (t) => {
    const [s, controller] = [stage(t), new globalThis.AbortController()];
    t.mock.method(Math, "random", () => 0.99);
    const outcomes = times(2, () => s.outcome(multiOf(s.client, "ab", { signal: controller.signal }).acquire()));
    await serve(s, "ab", 50);
    end(s, controller);
    assert.deepEqual(await Promise.all(outcomes), times(2, () => [name, 50]));
  });
}

test("the observer sees no key that is given back", async () => {
  const events = [];
  const note = (event) => (subject) => events.push(`${event} ${subject.key ?? subject}`);
  const client = new MemoryClient({ observer: Object.fromEntries(["acquiring", "acquired", "notAcquired", "released"].map((e) => [e, note(e)])) });
  const rival = await client.occupy("b");

  await assert.rejects(multiOf(client, "abc", { waitMs: 100 }).acquire(), LockHeldError);
  assert.deepEqual(events.splice(0), ["acquiring b", "notAcquired b"]);

  const waiting = multiOf(client, "abc").acquire();
  while (events.length === 0) await sleep(10);
  await rival.release();
  await waiting;
  assert.deepEqual(events, ["acquiring b", "acquiring a", "acquired a", "acquired b", "acquiring c", "acquired c"]);
  await client.close();
});
