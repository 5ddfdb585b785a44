// The package ignores fake timers, so a test with a virtual clock mocks the package's own timers.
import { createRequire } from "node:module";

const main = createRequire(import.meta.url).resolve("pawlock");

export const packageTimers = createRequire(main)("./timers.js");
