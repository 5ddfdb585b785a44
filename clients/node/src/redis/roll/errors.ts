import { UnavailableError } from "../../errors.js";
import { now } from "../../runtime/timers.js";
import { describePause, paused } from "../../store/pause.js";
import { unavailable } from "../../store/protocol.js";
import { describe, type Request, Timeout } from "../request.js";
import type { Pause } from "./member.js";

/** The error replies that may concern only one slot, or one shard behind a proxy. */
const ONE_SHARD = /: (ERR|ASK|TRYAGAIN|Too many Cluster redirections)\b/;

/** The master id has rejected the client's tickets. */
export class UnknownMaster extends Error {
  constructor(readonly id: string) {
    super("the server has been replaced");
  }
}

export function keepsBeingReplaced(request: Request, mayHaveRun: boolean): UnavailableError {
  return unavailable(`${describe(request)}: the Redis server keeps being replaced`, mayHaveRun);
}

export function throwUnlessOneShard(error: unknown): void {
  if (!(error instanceof UnavailableError && ONE_SHARD.test(error.message))) throw error;
}

/** Returns the error of a request for the roll, as that of an acquire that has had no effect. */
export function notSent(request: Request, error: unknown): unknown {
  if (error instanceof Timeout) return unavailable(`${describe(request)}: ${error.message}`, false);
  return error instanceof UnavailableError ? unavailable(error.message, false) : error;
}

export function pauseError(request: Request, { earliest, latest, why }: Pause): UnavailableError {
  request.call.contact.noteReached();
  const pause = { leftMs: Math.max(latest - now(), 1), atLeastMs: Math.max(earliest - now(), 0), reason: why };
  return paused(unavailable(`${describe(request)}: Redis is ${describePause(pause)}`, false), pause);
}
