// Blocks after a sentinel has named the master, until stdin ends. It then takes a lock: slow-dial.mjs URL MASTER.
import { readFileSync, writeSync } from "node:fs";
import { argv } from "node:process";

import { Client } from "pawlock";

import { target } from "./target.mjs";

const natMap = {
  get [argv[3]]() {
    writeSync(1, "blocked\n");
    readFileSync(0);
    return undefined;
  },
};
await new Client(target(argv[2], { natMap })).mutex("k", { ttlMs: 3_600_000, waitMs: 60_000 }).acquire();
