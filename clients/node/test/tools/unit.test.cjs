// Unit tests as users write them, for Jest, Vitest and Bun. With PROGRAM, the MemoryClient runs that binary.
/* global afterEach, beforeEach, expect, jest, test, vi */
const { Buffer } = require("node:buffer");
const { setTimeout: realSleep } = require("node:timers/promises");

const { LockHeldError, LockLostError, MemoryClient } = require("pawlock");

const TIMEOUT = 120_000;
const mocks = typeof jest === "undefined" ? vi : jest;
const open = (options) => new MemoryClient({ program: process.env.PROGRAM, ...options });
const failureOf = (promise) => promise.then(() => undefined, (error) => error);

let locks;
beforeEach(() => void (locks = open()), TIMEOUT);
afterEach(() => {
  mocks.useRealTimers();
  return locks.close();
}, TIMEOUT);

test("a held lock", async () => {
  const [work, other] = [mocks.fn(), await locks.occupy("k")];
  const error = await failureOf(locks.mutex("k", { waitMs: 0 }).run(work));
  expect(error).toBeInstanceOf(LockHeldError);
  expect([error.message, error.holder.token]).toEqual(['acquire "k": held by somebody else', other.token]);
  expect(work).not.toHaveBeenCalled();
}, TIMEOUT);

test("a lost lock", async () => {
  const error = await failureOf(locks.mutex("k").run(() => locks.lose("k")));
  expect(error).toBeInstanceOf(LockLostError);
  expect(error.message).toContain("lost: forced by a user of pawl serve (a test called lose)");
}, TIMEOUT);

test("concurrent callers lose no update, and keep their order", async () => {
  let done = [];
  await Promise.all([...Array(20).keys()].map((i) => locks.mutex("k").run(async () => {
    const before = done;
    await realSleep(1);
    done = [...before, i];
  })));
  expect(done).toEqual([...Array(20).keys()]);
}, TIMEOUT);

test("a semaphore fills its slots", async () => {
  const slots = locks.semaphore("k", 3);
  await Promise.all([1, 2, 3].map(() => slots.acquire()));
  expect(await failureOf(slots.acquire({ waitMs: 20 }))).toBeInstanceOf(LockHeldError);
}, TIMEOUT);

test("a fake date lowers no token of a later client", async () => {
  const first = await locks.mutex("k").run(({ token }) => token);
  await locks.close();
  mocks.useFakeTimers();
  mocks.setSystemTime(new Date(0));
  locks = open();
  expect((await locks.mutex("k").run(({ token }) => token)) > first).toBe(true);
}, TIMEOUT);

test("fake time ends no period", async () => {
  mocks.useFakeTimers();
  await locks.once("k", 60_000).run(() => {});
  for (const step of [...Array(130).fill(500), 61_000]) {
    mocks.advanceTimersByTime(step);
    expect(await failureOf(locks.once("k", 60_000).acquire())).toBeInstanceOf(LockHeldError);
  }
}, TIMEOUT);

test("real time ends a period, while the fake clock stands still", async () => {
  mocks.useFakeTimers();
  const first = await locks.once("k", 300).run(({ token }) => token);
  const second = await locks.once("k", 300, { waitMs: TIMEOUT }).run(({ token }) => token);
  expect(second > first).toBe(true);
}, TIMEOUT);

test("fake time ends no TTL of a detached lock", async () => {
  mocks.useFakeTimers();
  await locks.mutex("k").run((lease) => lease.detach());
  for (let seconds = 0; seconds < 45; seconds++) {
    mocks.advanceTimersByTime(1000);
    expect(await locks.mutex("k").locked()).toBe(true);
  }
}, TIMEOUT);

for (const [loss, options, cause] of [
  ["is forced", {}, async () => locks.forceRelease("k", (await locks.mutex("k").holders())[0])],
  ["expires", { ttlMs: 300, autoRenew: false }, () => undefined],
]) {
  test(`while the fake clock stands still, work that hangs after its lock ${loss} keeps nobody waiting`, async () => {
    mocks.useFakeTimers();
    let finish, hung;
    const old = await new Promise((begun) => {
      hung = failureOf(locks.mutex("k", options).run((lease) => new Promise((resolve) => (finish = resolve) && begun(lease))));
    });
    await cause();
    expect(await locks.mutex("k").run(() => old.signal.aborted)).toBe(true);
    finish();
    expect(await hung).toBeInstanceOf(LockLostError);
  }, TIMEOUT);
}

test("a holder without a label", async () => {
  await locks.close();
  locks = open({ label: "" });
  await locks.mutex("k").acquire();
  expect((await failureOf(locks.occupy("k"))).message).toBe('acquire "k": held by another');
}, TIMEOUT);

test("bad arguments", async () => {
  for (const login of [{ token: "t" }, { tls: {} }]) expect(() => open(login)).toThrow("token and tls are for pawl serve");
  expect((await failureOf(locks.occupy(42))).name).toBe("PawlError");
  expect((await failureOf(locks.occupy())).message).toContain("Key is empty");
  for (const key of [42, undefined]) expect((await failureOf(locks.lose(key))).message).toContain(`lose ${key}: nobody holds it`);
}, TIMEOUT);

test("an edited handle does not resume", async () => {
  const handle = await locks.mutex("k").run((lease) => lease.detach());
  const fields = JSON.parse(Buffer.from(handle.split(".")[1], "base64url"));
  const resume = (edit) => failureOf(locks.resume(`pawl1.${Buffer.from(JSON.stringify({ ...fields, ...edit })).toString("base64url")}`));
  for (const edit of [{ f: 5 }, { k: "" }, { i: "x" }, { i: undefined }]) expect((await resume(edit)).message).toContain("handle is not valid");
  expect(await resume({ f: 5, g: 5 })).toBeInstanceOf(LockLostError);
}, TIMEOUT);
