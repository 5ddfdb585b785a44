// Unit tests as users write them, for Jest, Vitest and Bun. With PROGRAM, the MemoryClient runs that binary.
/* global afterEach, beforeEach, expect, jest, test, vi */
const { setTimeout: realSleep } = require("node:timers/promises");

const { LockHeldError, LockLostError, MemoryClient } = require("pawlock");

const TIMEOUT = 120_000;
const mocks = typeof jest === "undefined" ? vi : jest;
const open = () => new MemoryClient({ program: process.env.PROGRAM });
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
  mocks.advanceTimersByTime(61_000);
  expect(await failureOf(locks.once("k", 60_000).acquire())).toBeInstanceOf(LockHeldError);
}, TIMEOUT);
