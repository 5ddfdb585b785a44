// npm test runs this first, because many tests start the pawl binary.
import { spawnSync } from "node:child_process";
import { exit, stderr } from "node:process";

if (spawnSync("pawl", ["version"]).error) {
  stderr.write('The tests need pawl in PATH. In the root of the repository, run:\n  go build -o .bin/ ./cmd/pawl && export PATH="$PWD/.bin:$PATH"\n');
  exit(1);
}
