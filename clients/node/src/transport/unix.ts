// Runs the pawl binary on Linux and macOS, where a private server listens on a Unix socket.
import { existsSync, lstatSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { isMainThread } from "node:worker_threads";

import type { Endpoint, Launch } from "./endpoint.js";

export const PROGRAM_FILE = "pawl";

/** Leaves the search in PATH to spawn. */
export function locate(program: string): string {
  return program.includes("/") ? resolve(program) : program;
}

/**
 * Reports whether to start the server as an orphan, which PID 1 reaps. A worker thread does that, because only the thread
 * that started a child reaps it, and a worker can be terminated at any time. The exception is a container whose PID 1 is a
 * program that reaps no orphans.
 */
export function leavesServerToInit(): boolean {
  if (isMainThread || process.pid === 1 || !existsSync("/bin/sh")) return false;
  try {
    return !/^(node|MainThread|npm|pnpm|yarn|sleep|tail)/.test(readFileSync("/proc/1/comm", "utf8"));
  } catch {
    return true;
  }
}

/** A worker thread must not exit before it has reaped its child. */
export function awaitExit(reaped: Promise<unknown>): Promise<unknown> | undefined {
  return isMainThread ? undefined : reaped;
}

export function prepareLaunch(env: NodeJS.ProcessEnv): Launch {
  return { options: { env }, endpoint: socketEndpoint };
}

export function socketEndpoint(path: string): Endpoint {
  return {
    address: { path },
    origin: "http://localhost",
    socketPath: path,
    headers: {},
    // A /tmp cleaner may have removed the socket, and another user may then have created a directory with the same name.
    isOurs() {
      try {
        return lstatSync(dirname(path)).uid === process.geteuid?.() && lstatSync(path).isSocket();
      } catch {
        return false;
      }
    },
    remove() {
      rmSync(path);
      rmdirSync(dirname(path));
    },
  };
}
