// The private server. The program pawl must be in PATH. test/clients has the scenarios with a real store.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { chdir, cwd, env, kill, pid, platform } from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Worker } from "node:worker_threads";

import { Client, LockHeldError, PawlError } from "pawlock";

// Runs play with a function that lists the directories of the servers. All servers must end afterwards.
function testServers(name, play) {
  test(name, { timeout: 120_000 }, async () => {
    const dir = (env.TMPDIR = mkdtempSync("/tmp/pawlock-"));
    const servers = () => readdirSync(dir).map((name) => `${dir}/${name}`);
    await play(servers);
    while (servers().length) await sleep(10);
    rmdirSync(dir);
  });
}

test("a wrong URL throws the advice of the program", () => {
  for (const [url, advice] of [["reddis://:secret@h", /SCHEME is one of/], ["redis://:secret@h\0", /NUL/]]) {
    assert.throws(() => new Client(url), (e) => e instanceof TypeError && advice.test(e.message) && !inspect(e).includes("secret"));
  }
  assert.throws(() => new Client("mem://", { token: "t" }), /store's credentials/);
});

test("a wrong URL is named by its source", () => {
  env.PAWL_URL = "reddis://localhost";
  assert.throws(() => new Client(), /PAWL_URL is not/);
  assert.throws(() => new Client("memm://"), /the argument of Client is not/);
  delete env.PAWL_URL;
});

testServers("a loss at the release is told without doubt", async (servers) => {
  const client = new Client("mem://");
  const lease = await client.mutex("k", { ttlMs: 3_600_000 }).acquire();
  rmSync(`${servers()[0]}/socket`); // The next server has no locks.
  await client.mutex("k").locked(); // An open connection outlives its socket, but this request needs the socket.
  await assert.rejects(lease.release, /lost: \w+\. Somebody else may have/);
  await client.close();
});

test("a missing program throws", () => {
  assert.throws(() => new Client("mem://", { program: "./missing" }), (e) => e instanceof PawlError && /Install it/.test(e.message));
});

test("a program without its execute permission throws advice", (t) => {
  const dir = mkdtempSync("/tmp/pawlock-");
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/pawl`, "");
  assert.throws(() => new Client("mem://", { program: `${dir}/pawl` }), (e) => e instanceof PawlError && e.message.includes("chmod +x"));
});

testServers("clients of PAWL_URL share a server that ends with the last", async (servers) => {
  env.PAWL_URL = "mem://";
  const [first, second] = [new Client(), new Client()];
  delete env.PAWL_URL;
  await first.mutex("k", { ttlMs: 3_600_000 }).run(async () => {
    await assert.rejects(second.mutex("k").acquire({ waitMs: 0 }), LockHeldError);
    await Promise.all([second.close(), second.close()]);
    assert.equal(servers().length, 1);
  });
  await first.close();
});

testServers("the calls of a Lambda share a server, unless another variable changes", async (servers) => {
  const clients = [];
  for (const [name, want] of [["_X_AMZN_TRACE_ID", 1], ["_X_AMZN_TRACE_ID", 1], ["ANOTHER", 2]]) {
    env[name] = `Root=${clients.length}`;
    clients.unshift(new Client("mem://"));
    delete env[name];
    await clients[0].mutex("k").run(() => assert.equal(servers().length, want));
  }
  await Promise.all(clients.map((client) => client.close()));
});

testServers("a socket that was cleaned away is replaced", async (servers) => {
  const client = new Client("mem://");
  await client.mutex("k").run(() => {});
  const [old] = servers();
  rmSync(`${old}/socket`);
  await client.mutex("k").run(() => assert.deepEqual(servers(), [old])); // on the open connection
  await client.mutex("k").locked();
  await client.mutex("k").run(async () => {
    while (servers().includes(old)) await sleep(10);
  });
  await client.close();
});

/** Writes a program that runs script, and then pawl. */
function wrapper(t, script) {
  const dir = mkdtempSync("/tmp/pawlock-");
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/wrapper`, `#!/bin/sh\n${script}\nexec pawl "$@"`, { mode: 0o700 });
  env.TMPDIR = "/tmp";
  return { dir, program: `${dir}/wrapper` };
}

test("the constructor does not wait for a process that keeps the server's standard error", async (t) => {
  const { dir, program } = wrapper(t, 'sleep 600 >/dev/null & echo $! >"$0.pid"');
  try {
    await new Client("mem://", { program }).close();
  } finally {
    kill(Number(readFileSync(`${dir}/wrapper.pid`, "utf8")));
  }
});

test("the server starts in the directory in which the client was created", async (t) => {
  const { dir, program } = wrapper(t, 'pwd -P >>"$0.log"');
  const first = cwd();
  const client = new Client("mem://", { program });
  chdir(dir);
  await client.mutex("k").locked().finally(() => chdir(first));
  await client.close();
  assert.equal(readFileSync(`${dir}/wrapper.log`, "utf8"), `${first}\n${first}\n`);
});

function children() {
  return readdirSync("/proc").filter((name) => {
    try {
      return readFileSync(`/proc/${name}/status`, "utf8").includes(`\nPPid:\t${pid}\n`);
    } catch {
      return false;
    }
  });
}

for (const [init, end] of [
  ["systemd", "await client.close()"], ["systemd", ""], ["systemd", "process.exit()"],
  ["node", "await client.close(); process.exit()"], ["node", ""],
]) {
  if (platform !== "linux") break;
  testServers(`a worker thread leaves no zombie under ${init}, after "${end}"`, async () => {
    const before = children();
    await once(new Worker(`
      const { Client } = require("pawlock");
      const fs = require("node:fs"), read = fs.readFileSync;
      fs.readFileSync = (path, ...rest) => (path === "/proc/1/comm" ? "${init}" : read(path, ...rest));
      const client = new Client("mem://");
      client.mutex("k").run(() => {}).then(async () => { ${end} });`, { eval: true }), "exit");
    assert.deepEqual(children().filter((child) => !before.includes(child)), []);
  });
}
