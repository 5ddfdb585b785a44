// Blocks after a sentinel has named the master, until FILE exists. It then takes a lock: slow-dial.mjs URL MASTER FILE.
import { existsSync, writeSync } from "node:fs";
import { argv } from "node:process";

import { Client } from "pawlock";

import { target } from "./target.mjs";

const natMap = {
  get [argv[3]]() {
    writeSync(1, "blocked\n");
    while (!existsSync(argv[4])) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    return undefined;
  },
};
await new Client(target(argv[2], { natMap })).mutex("k", { ttlMs: 3_600_000, waitMs: 60_000 }).acquire();
