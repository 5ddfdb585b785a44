// A script that waits for a lock must stay alive, and must then exit without a call of close: ends.mjs URL KEY.
import { argv, stdout } from "node:process";
import { setTimeout } from "node:timers";

import { Client } from "pawlock";

import { target } from "./target.mjs";

const lock = new Client(target(argv[2])).mutex(argv[3], { ttlMs: 3_600_000 });
const lease = await lock.acquire();
setTimeout(lease.release, 300).unref();
await lock.run(() => {});
// An idle connection ends after 10 or 30 s, and would keep the process alive until then.
setTimeout(() => stdout.write("still running\n"), 9000).unref();
stdout.write("done\n");
