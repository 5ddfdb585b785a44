import { spawnSync, type SpawnSyncOptions } from "node:child_process";
import { randomUUID } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

interface Outcome {
  error?: Error;
  status: number | null;
  stderr: string;
}

/**
 * Runs a program until it exits. Its standard error is a file, because spawnSync would wait until a pipe is closed. A
 * password command inherits that stream, and may leave a process behind, such as an agent.
 */
export function runOnce(program: string, args: string[], options: SpawnSyncOptions): Outcome {
  const file = anonymousFile();
  if (file === undefined) return spawnSync(program, args, { ...options, encoding: "utf8" }); // The server explains a bad TMPDIR.

  try {
    const { error, status } = spawnSync(program, args, { ...options, stdio: ["pipe", "ignore", file] });
    const text = Buffer.alloc(fstatSync(file).size);
    readSync(file, text, 0, text.length, 0);
    return { error, status, stderr: text.toString() };
  } finally {
    closeSync(file);
  }
}

function anonymousFile(): number | undefined {
  let file: number | undefined;
  try {
    const path = join(tmpdir(), `pawlock-${randomUUID()}`);
    file = openSync(path, "wx+", 0o600);
    unlinkSync(path);
  } catch {
    // The caller can do without the file, and one that stays behind is only a few lines long.
  }
  return file;
}
