// A time in which Redis grants no new locks, because it may have lost some: see driver/pause.go.
import { UnavailableError } from "../errors.js";

export interface Pause {
  /** It ends after this time at the latest. */
  leftMs: number;
  /** It can end earlier, but not before this. */
  atLeastMs: number;
  reason: string;
}

const REASONS: Record<string, string> = {
  explicit: "the server is new, was restarted, failed over or flushed, and may have lost locks",
  new: "the server is new or empty, and waits to hear of earlier locks (a test that starts its own server may set noQuarantine)",
  grace: "the server was restarted or failed over, and waits for holders to check their locks",
  absent: "the server was restarted or failed over, and waits until an earlier client is back or its locks have expired",
  lost: "the server has lost writes in a restart or failover, and waits until all earlier locks have expired",
  snapshot: "the server was restarted from a snapshot that may lack locks, and waits until all earlier locks have expired",
  partition: "the server has replaced a master that may still be running, and waits until all its locks have expired",
};

export function describePause({ leftMs, reason }: Pause): string {
  return `in quarantine for ${Math.ceil(leftMs / 1000)}s more: ${REASONS[reason] ?? reason}`;
}

const pauses = new WeakMap<object, Pause>();

/** Marks error as the refusal by a pause. */
export function paused(error: UnavailableError, pause: Pause): UnavailableError {
  pauses.set(error, pause);
  return Object.assign(error, { retryAfterMs: Math.ceil(pause.leftMs) });
}

export function pauseOf(error: unknown): Pause | undefined {
  return error instanceof UnavailableError ? pauses.get(error) : undefined;
}

/** Returns the pause in error, unless the application has asked for it. A try never waits for such a pause. */
export function defaultPause(error: unknown): Pause | undefined {
  const pause = pauseOf(error);
  return pause?.reason === "explicit" ? undefined : pause;
}
