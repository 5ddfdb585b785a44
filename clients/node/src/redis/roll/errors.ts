import { UnavailableError } from "../../errors.js";
import { paused, unavailable } from "../../protocol.js";
import { now } from "../../timers.js";
import { describe, type Request, Timeout } from "../request.js";
import type { Pause } from "./member.js";

/** The error replies that may concern only one slot, or one shard behind a proxy. */
const ONE_SHARD = /: (ERR|ASK|TRYAGAIN|Too many Cluster redirections)\b/;

const ADVICE = " (wait longer; tests may set noQuarantine)";
const REASONS: Record<string, string> = {
  explicit: "it is new, or was restarted, promoted or flushed",
  grace: `it is new, was restarted or failed over, and gives holders time to report lost leases${ADVICE}`,
  absent: `it was restarted or failed over, and waits until an earlier client is back or its leases have expired${ADVICE}`,
  lost: "it has lost writes in a restart or failover, and waits until all earlier leases have expired",
  snapshot: `it was restarted from a snapshot that may lack locks, and waits until all earlier leases have expired${ADVICE}`,
  partition: "it has replaced a master that may have been cut off, and waits until all its leases have expired",
};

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
  request.call.contact.reached = true;
  const leftMs = Math.max(Math.round(latest - now()), 1);
  const error = unavailable(`${describe(request)}: Redis is in quarantine for ${leftMs} ms more, because ${REASONS[why] ?? why}`, false);
  return why === "explicit" ? error : paused(error, Math.max(earliest - now(), 0));
}
