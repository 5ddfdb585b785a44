// The multiplexed connection, with a mock server. test/clients/node_multiplex_test.go uses a real one.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, Socket } from "node:net";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Cancellation, Multiplexer, packageTimers, socketEndpoint } from "./internals.mjs";

// Returns when the server has read the request to upgrade.
async function stage(t) {
  const dir = mkdtempSync("/tmp/pawlock-");
  const server = createServer();
  await once(server.listen(`${dir}/socket`), "listening");
  const client = new Multiplexer(socketEndpoint(`${dir}/socket`));
  const [socket] = await once(server, "connection");
  t.after(() => {
    socket.destroy();
    server.close();
    rmSync(dir, { recursive: true });
  });
  const lines = createInterface({ input: socket })[Symbol.asyncIterator]();
  const read = async () => (await lines.next()).value;
  while (await read());
  const accept = () => socket.write("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\r\n");
  const send = (fields) => {
    const request = { path: "release", body: {}, headers: {}, timeoutMs: 120_000, sent: false, ...fields };
    return client.exchange(request).catch(({ message }) => `${request.sent ? "sent" : "not sent"}: ${message}`);
  };
  return { client, socket, read, accept, send };
}

test("responses may come in any order, and in pieces", async (t) => {
  const s = await stage(t);
  const both = [s.send({ body: { key: "a\nb" } }), s.send({ headers: { "Pawl-Detach": "true" } })];
  s.accept();
  assert.deepEqual([await s.read(), await s.read()], ['1 /v1/release - {"key":"a\\nb"}', "2 /v1/release Pawl-Detach {}"]);
  for (const byte of Buffer.from('2 410 "ü €"\n1 200 {}\n')) await sleep(1, s.socket.write(Buffer.of(byte)));
  assert.deepEqual(await Promise.all(both), [[200, "{}"], [410, '"ü €"']]);
});

test("callers that wait for the same turn share a write", async (t) => {
  const s = await stage(t);
  s.accept();
  s.send();
  await s.read();
  const write = t.mock.method(Socket.prototype, "write");
  for (let i = 0; i < 3; i++) packageTimers.nextTurn().then(s.send);
  for (let i = 0; i < 3; i++) await s.read();
  assert.equal(write.mock.callCount(), 1);
});

test("the server hears of an abort and of a timeout, and late responses are dropped", async (t) => {
  const s = await stage(t);
  const [early, late] = [new Cancellation(), new Cancellation()];
  const both = [s.send({ signal: early }), s.send({ signal: late })];
  early.abort();
  s.accept();
  assert.match(await s.read(), /^2 /);
  late.abort();
  assert.deepEqual(await Promise.all(both), ["not sent: aborted", "sent: aborted"]);
  assert.equal(await s.send({ timeoutMs: 1 }), "sent: timed out");
  assert.deepEqual([await s.read(), await s.read(), await s.read()], ["2", "3 /v1/release - {}", "3"]);
  const next = s.send();
  await s.read();
  s.socket.write("2 503 {}\n3 503 {}\n4 200 {}\n");
  assert.deepEqual(await next, [200, "{}"]);
});

for (const response of ["", "HTTP/1.1 503 Service Unavailable\r\n\r\n"]) {
  test(`nothing was sent if the upgrade gets ${JSON.stringify(response)}`, async (t) => {
    const s = await stage(t);
    const outcome = s.send();
    s.socket.end(response);
    assert.match(await outcome, /^not sent: /);
    assert.deepEqual([s.client.usable, await s.read()], [false, undefined]);
  });
}

for (const [response, want] of [["1 200 {}", /^sent: socket hang up/], ["what\n", /^sent: .*malformed/], ["0 503 {\n", /^sent: .*malformed/]]) {
  test(`the outcome is unknown after ${JSON.stringify(response)}`, async (t) => {
    const s = await stage(t);
    const outcome = s.send();
    s.accept();
    await s.read();
    s.socket.end(response);
    assert.match(await outcome, want);
    assert.equal(s.client.usable, false);
  });
}

test("nothing was sent to a server that died since the last poll", async (t) => {
  const s = await stage(t);
  const first = s.send();
  s.accept();
  await s.read();
  s.socket.destroy();
  assert.match(await s.send(), /^not sent: /);
  assert.match(await first, /^sent: /);
});

test("a response counts if it arrived while the event loop was blocked past the timeout", async (t) => {
  const s = await stage(t);
  s.send();
  s.accept();
  await s.read();
  await packageTimers.nextTurn(); // timers come next
  const outcome = s.send({ timeoutMs: 1 });
  s.socket.write("2 410 {}\n");
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
  assert.deepEqual(await outcome, [410, "{}"]);
});

test("an oversized body is cut, but stays too long for the server", async (t) => {
  const s = await stage(t);
  s.send({ body: { key: "k".repeat(3 << 20) } });
  s.accept();
  assert.equal((await s.read()).length, "1 /v1/release - ".length + (1 << 20));
});

test("a stopping server responds to what it has started, and the rest counts as not sent", async (t) => {
  const s = await stage(t);
  const [first, second] = [s.send(), s.send()];
  s.accept();
  await s.read();
  await s.read();
  s.socket.write('0 503 {"error":"stopping","last":1}\n');
  assert.deepEqual([await second, s.client.usable], ["not sent: stopping", false]);
  s.socket.write("1 200 {}\n");
  assert.deepEqual([await first, await s.read()], [[200, "{}"], undefined]);
});
