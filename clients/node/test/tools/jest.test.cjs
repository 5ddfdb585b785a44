/* global expect, jest, test */
const lockUnderFakeTimers = require("./fake-timers.cjs");

test("locks keep real time", () => lockUnderFakeTimers(jest.useFakeTimers, (ms) => {
  expect(jest.getTimerCount()).toBe(0);
  return jest.advanceTimersByTimeAsync(ms);
}), 120_000);
