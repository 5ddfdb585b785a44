// Runs the program pawl on Linux and macOS, where a private server listens on a Unix socket.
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
 * Only the thread that has started a child reaps it, and a worker thread can be terminated at any time. So a
 * worker leaves its server to process 1. But in a container that may be a program that reaps no orphans.
 */
export function leavesServerToInit(): boolean {
  if (isMainThread || process.pid === 1 || !existsSync("/bin/sh")) return false;
  try {
    return !/^(node|MainThread|npm|pnpm|yarn|sleep|tail)/.test(readFileSync("/proc/1/comm", "utf8"));
  } catch {
    return true;
  }
}

/** A worker thread must not end before it has reaped its child. */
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
    // A cleaner of /tmp may have removed the socket. Then another user can make a directory with the same name.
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
