// A store's traits decide how a multi waits. The program pawl must be in PATH.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Client } from "pawlock";

import { MemoryStore, openTransport } from "./internals.mjs";

/** Returns a program that is pawl, but whose start line has `traits` in place of its own. */
function pawlWith(t, traits) {
  const dir = mkdtempSync("/tmp/pawlock-");
  t.after(() => rmSync(dir, { recursive: true }));
  const replacement = traits ? `"traits":${JSON.stringify(traits)},` : "";
  const script = `#!/bin/sh\npawl "$@" | while read -r line; do echo "$line" | sed 's/"traits":{[^}]*},/${replacement}/'; done\n`;
  writeFileSync(`${dir}/pawl`, script, { mode: 0o755 });
  return `${dir}/pawl`;
}

function traitsOf(t, url, options = {}) {
  const transport = openTransport(url, options, true);
  t.after(() => transport.close());
  return transport.traits;
}

test("a private server's traits are known before its first request", (t) => {
  assert.deepEqual(traitsOf(t, "mem://"), new MemoryStore().traits);
  assert.deepEqual(traitsOf(t, "mem://"), { costlyWrites: false, waitersHoldBack: false });
  const program = pawlWith(t, { costly_writes: false, waiters_hold_back: true });
  assert.deepEqual(traitsOf(t, "mem://", { program }), { costlyWrites: false, waitersHoldBack: true });
});

test("a multi must queue if its server tells no traits", (t) => {
  const assumed = { costlyWrites: false, waitersHoldBack: true };
  assert.deepEqual(traitsOf(t, "http://127.0.0.1:1"), assumed);
  assert.deepEqual(traitsOf(t, "mem://", { program: pawlWith(t, undefined) }), assumed);
});

for (const costly of [false, true]) {
  test(`a waiting multi ${costly ? "keeps its first key if writes are costly" : "gives back its first key"}`, async (t) => {
    const events = [];
    const observer = { acquiring: (key) => events.push(`acquiring ${key}`), acquired: ({ key }) => events.push(`acquired ${key}`) };
    const client = new Client("mem://", { observer, program: pawlWith(t, { costly_writes: costly, waiters_hold_back: true }) });
    t.after(() => client.close());
    const rival = await client.mutex("b").acquire();
    events.length = 0;

    const waiting = client.multi([client.mutex("a"), client.mutex("b")]).acquire();
    while (!events.includes("acquiring b")) await sleep(10);
    assert.deepEqual(events, costly ? ["acquiring a", "acquired a", "acquiring b"] : ["acquiring b"]);
    await rival.release();
    await waiting;
  });
}
