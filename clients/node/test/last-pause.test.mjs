// A short pause of Redis does not count against a wait limit. Python's tests read the same cases.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { URL } from "node:url";

import { Client, LockHeldError } from "pawlock";

import { LastPause } from "./internals.mjs";

const { cases } = JSON.parse(readFileSync(new URL("../../testdata/last-pause.json", import.meta.url), "utf8"));

for (const { name, pauses, sinceMs, nowMs, owedMs } of cases) {
  test(name, () => {
    const last = new LastPause();
    for (const [began, until] of pauses) last.note(began, until);
    assert.equal(last.owed(sinceMs, nowMs), owedMs);
  });
}

const [WAIT, PAUSE] = [300, 400];

/** Returns a client of a server that pauses at its first request, and whose keys are all held. `waits` gets the later requests' waits. */
async function pausingClient(t, reason, waits = []) {
  let pause;
  const server = createServer(async (request, response) => {
    const { wait_ms } = await json(request);
    const answer = { code: "held", error: "held", holders: [] };
    if (pause) {
      await pause;
      waits.push(wait_ms);
      await sleep(wait_ms);
    } else {
      await (pause = sleep(PAUSE));
      Object.assign(answer, { pause: { began_ago_ms: PAUSE, lasts_ms: PAUSE }, pause_reason: reason });
    }
    response.writeHead(423, { "content-type": "application/json" }).end(JSON.stringify(answer));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");

  const client = new Client(`http://127.0.0.1:${server.address().port}`, { waitMs: WAIT });
  t.after(() => client.close().then(() => server.close().closeAllConnections()));
  return client;
}

for (const [name, lockOf] of Object.entries({
  "a mutex": (client) => client.mutex("a"),
  "a multi": (client) => client.multi([client.mutex("a"), client.mutex("b")]),
})) {
  test(`${name} gets the length of a short pause back`, async (t) => {
    const lock = lockOf(await pausingClient(t, "new"));
    const began = performance.now();
    await assert.rejects(lock.acquire(), LockHeldError);
    assert.ok(performance.now() - began >= WAIT + PAUSE - 20);
  });
}

test("an explicit quarantine gives nothing back", async (t) => {
  const waits = [];
  const client = await pausingClient(t, "explicit", waits);
  await assert.rejects(client.mutex("a").acquire(), LockHeldError);
  assert.deepEqual(waits.filter(Boolean), []);
});
