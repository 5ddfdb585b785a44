const { test } = require("node:test");

const lockUnderFakeTimers = require("./fake-timers.cjs");

test("locks keep real time", { timeout: 120_000 }, ({ mock: { timers } }) => {
  if (process.env.FAKE === "after-import") return lockUnderFakeTimers((options) => timers.enable(options), (ms) => timers.tick(ms));
  // The package can't see through these fakes, but it must not keep them after their test.
  timers.enable();
  require("pawlock");
  return lockUnderFakeTimers(() => timers.reset(), () => {});
});
