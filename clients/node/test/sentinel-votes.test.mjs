import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { ioredisSentinel, outvotedLast } from "./internals.mjs";

test("a sentinel goes last only if more sentinels name a master with a higher epoch", () => {
  // "xA1" is the sentinel x, which names the master A in epoch 1.
  const voteOf = ([voter, master, epoch]) => master && { voter, master, epoch: Number(epoch) };
  for (const [what, sentinels, want = sentinels] of [
    ["cut off", "xA0 yB1 zB1", "yB1 zB1 xA0"],
    ["cut off, and second", "yB1 xA0 w zB1", "yB1 w zB1 xA0"],
    ["cut off, before a leftover", "xA0 wC9 yB1 zB1", "yB1 zB1 xA0 wC9"],
    ["a leftover", "xA0 yA0 zB1"],
    ["a tie", "xA0 y zB1"],
    ["a leftover with two names", "xA0 zB1 zB1"],
    ["just promoted", "xA2 yB1 zB1"],
    ["the same epoch", "xA1 yB1 zB1"],
    ["no vote", "x yB1 zB1"],
  ]) assert.equal(outvotedLast(sentinels.split(" "), voteOf).join(" "), want, what);
});

test("a sentinel that does not respond loses its vote", async () => {
  const epochs = { x: "0", y: "1", z: "1" };
  const connectToSentinel = ({ host }) => ({
    stream: { remoteAddress: host },
    async sentinel(command) {
      if (!epochs[host]) throw new Error("Command timed out");
      return command === "master" ? ["config-epoch", epochs[host]] : [`master${epochs[host]}`, "6379"];
    },
  });
  const orders = [];
  const library = ioredisSentinel({
    options: { sentinels: Object.keys(epochs).map((host) => ({ host })) },
    connector: {},
    duplicate({ sentinels }) {
      orders.push(sentinels.map(({ host }) => host).join(""));
      const connector = { connectToSentinel };
      const connect = () => new Promise(() => sentinels.forEach((address) => connector.connectToSentinel(address, {})));
      return Object.assign(new EventEmitter(), { options: {}, connector, connect });
    },
  });
  for (epochs.z of ["1", undefined, undefined]) {
    library.dial(assert.fail, assert.fail, 0);
    await setImmediate();
  }
  assert.deepEqual(orders, ["xyz", "yzx", "xyz"]);
});
