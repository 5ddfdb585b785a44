// The rule for a lease that does not fit beside its client's others. Go's and Python's tests read the same cases.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";

import { Entry, Holdings, Wait } from "./internals.mjs";

const { usualAdd, usualLose, cases } = JSON.parse(readFileSync(new URL("../../testdata/own-holder.json", import.meta.url), "utf8"));

/** The client of one case. Its maps are by the name of a lease, and of a request. */
class Player {
  holdings = new Holdings();
  entries = new Map();
  waits = new Map();
  doubts = new Map();
  now = 0;

  play(step) {
    this.now = step.atMs ?? this.now;
    const kind = ["add", "remove", "lose", "send", "confirm", "next", "renewed"].find((name) => name in step);
    this[kind](step[kind], step);
  }

  add(name, step) {
    const { key, claim = name, weight, capacity, waitMs, storeWaitMs = 0, patienceMs, resumes } = { ...usualAdd, ...step };
    const entry = new Entry(name, { key, claim, size: { weight, capacity: capacity ?? Infinity } });
    const rivals = this.holdings.add(entry);
    assert.deepEqual(rivals.map((rival) => rival.entry.lease), step.rivals);

    this.entries.set(name, entry);
    this.waits.set(name, new Wait(entry, rivals, { waitMs: waitMs ?? Infinity, storeWaitMs, patienceMs, resumes }, this.now));
  }

  remove(name) {
    this.holdings.remove(this.entries.get(name));
  }

  lose(name, step) {
    assert.equal(this.holdings.lose(this.entries.get(name), { ...usualLose, ...step }), step.marginMs);
  }

  send(name, { request }) {
    this.doubts.set(request, this.entries.get(name).doubt);
  }

  confirm(name, { request, askAgain }) {
    assert.equal(this.entries.get(name).confirm(this.doubts.get(request)), askAgain);
  }

  next(name, step) {
    const fields = ({ do: action, blocker, ask, forMs }) => ({ action, blocker, ask, forMs });
    assert.deepEqual(fields(this.waits.get(name).next(this.now)), fields(step));
  }

  renewed(name, step) {
    assert.equal(this.waits.get(name).renewed(step.result), step.do);
  }
}

for (const { name, only = "node", steps } of cases) {
  if (!only.includes("node")) continue;
  test(name, () => {
    const player = new Player();
    for (const step of steps) player.play(step);
  });
}
