// Takes locks beside an HTTP mock: http-mocks.cjs MOCK before-import|after-import SHARED_SERVER_URL.
const assert = require("node:assert/strict");
const { Socket } = require("node:net");
const { URL } = require("node:url");

const [mock, when, url] = process.argv.slice(2);
const { host } = new URL(url);

// A request that has lost its socket path would go to localhost:80. Only the test's own server is allowed.
const { connect } = Socket.prototype;
Socket.prototype.connect = function (...args) {
  const [to] = args.flat();
  if (to.path || `${to.host}:${to.port}` === host) return connect.apply(this, args);
  process.stderr.write(`got a TCP connection to ${to.host}:${to.port}, want none\n`);
  process.exit(1);
};

const mocks = {
  nock: () => require("nock"),
  "strict-nock"() {
    require("nock").disableNetConnect();
    require("nock").enableNetConnect(host);
  },
  msw: () => require("msw/node").setupServer().listen({ onUnhandledRequest: "bypass" }),
  "strict-msw"() {
    const { http, passthrough } = require("msw");
    require("msw/node").setupServer(http.all(`${url}/*`, passthrough)).listen({ onUnhandledRequest: "error" });
  },
};

async function main() {
  if (when === "after-import") require("pawlock");
  mocks[mock]();
  const { Client, LockHeldError, MemoryClient } = require("pawlock");
  for (const client of [new MemoryClient(), new Client("mem://"), new Client(url)]) {
    const lock = client.mutex(`${mock}/${when}`);
    const lease = await client.resume(await lock.run((first) => first.detach()));
    await assert.rejects(lock.acquire({ waitMs: 50 }), LockHeldError);
    await lease.release();
    assert.equal(await lock.locked(), false);
    await client.close();
  }
  process.stdout.write("done\n");
}

main();
