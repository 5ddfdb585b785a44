// 1,000 callers a second, while the Redis with that process ID is frozen: stall.mjs URL PID SECONDS.
// It prints the seconds from the thaw until new callers get their locks within 250 ms, and the peak memory.
import { performance } from "node:perf_hooks";
import { argv, kill, resourceUsage, stdout } from "node:process";
import { clearInterval, setInterval } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";

import { Client } from "pawlock";

import { target } from "./target.mjs";

const [url, pid, seconds] = argv.slice(2);
const client = new Client(target(url));
await client.mutex("first").run(() => {});
let [arrived, open, thaw, lastSlow] = [0, 0, Infinity, 0];

async function arrive() {
  const at = performance.now();
  open++;
  const served = await client.mutex(`k${arrived++}`, { waitMs: 1000 }).run(() => true).catch(() => false);
  if (!served || performance.now() - at > 250) lastSlow = Math.max(lastSlow, at - thaw);
  open--;
}

const began = performance.now();
const arrivals = setInterval(() => {
  while (arrived < performance.now() - began) void arrive();
}, 10);
await sleep(1000);
kill(Number(pid), "SIGSTOP");
await sleep(seconds * 1000);
kill(Number(pid), "SIGCONT");
thaw = performance.now();
await sleep(8000);
clearInterval(arrivals);
while (open > 0) await sleep(100);
stdout.write(`${lastSlow / 1000} s ${resourceUsage().maxRSS / 1024} MB\n`);
