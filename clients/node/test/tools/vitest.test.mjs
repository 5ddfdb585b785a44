/* global expect, test, vi */
import { createRequire } from "node:module";

const lockUnderFakeTimers = createRequire(import.meta.url)("./fake-timers.cjs");

test("locks keep real time", () => lockUnderFakeTimers(vi.useFakeTimers, (ms) => {
  expect(vi.getTimerCount()).toBe(0);
  return vi.advanceTimersByTimeAsync(ms);
}), 120_000);
