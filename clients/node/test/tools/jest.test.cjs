/* global expect, jest, test */
const lockUnderFakeTimers = require("./fake-timers.cjs");

const fake = () => jest.useFakeTimers({ doNotFake: JSON.parse(process.env.DO_NOT_FAKE ?? "[]") });

test("locks keep real time", () => lockUnderFakeTimers(fake, (ms) => {
  expect(jest.getTimerCount()).toBe(0);
  return jest.advanceTimersByTimeAsync(ms);
}), 120_000);
