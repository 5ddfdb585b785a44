import { spawnSync, type SpawnSyncOptions } from "node:child_process";
import { randomUUID } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

interface Outcome {
  error?: NodeJS.ErrnoException;
  status: number | null;
  stdout: string;
  stderr: string;
}

/**
 * Runs a program until it exits. Its output goes to files, because spawnSync would wait until a pipe is closed. A
 * password command inherits standard error, and may leave a process behind, such as an agent.
 */
export function runOnce(program: string, args: string[], options: SpawnSyncOptions): Outcome {
  const stdout = anonymousFile();
  const stderr = anonymousFile();
  try {
    if (stdout === undefined || stderr === undefined) {
      return spawnSync(program, args, { ...options, encoding: "utf8" }); // The server explains a bad TMPDIR.
    }
    const { error, status } = spawnSync(program, args, { ...options, stdio: ["pipe", stdout, stderr] });
    return { error, status, stdout: readAll(stdout), stderr: readAll(stderr) };
  } finally {
    if (stdout !== undefined) closeSync(stdout);
    if (stderr !== undefined) closeSync(stderr);
  }
}

function readAll(file: number): string {
  const text = Buffer.alloc(fstatSync(file).size);
  readSync(file, text, 0, text.length, 0);
  return text.toString();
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
