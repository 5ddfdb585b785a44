// How a private server is started, and what it prints meanwhile. See cmd/pawl/internal/privateserver.
import type { Traits } from "../store/store.js";

export const ARGUMENTS = ["serve", "--private", "--color=never", "--log-format=text"];
export const START_TIMEOUT = 60_000;

/** What the server prints once it listens. */
export interface StartLine {
  socket: string;
  /** The protocol of its multiplexed connections. */
  upgrade?: string;
  traits?: Traits;
}

interface PrintedStartLine extends Omit<StartLine, "traits"> {
  traits?: { costly_writes: boolean; waiters_hold_back: boolean };
}

/** Returns undefined until stdout has the whole line. A wrapper script may print other lines first. */
export function parseStartLine(stdout: string): StartLine | undefined {
  const line = /^\{"socket":.*\n/m.exec(stdout)?.[0];
  if (line === undefined) return undefined;

  const { socket, upgrade, traits } = JSON.parse(line) as PrintedStartLine;
  return { socket, upgrade, traits: traits && { costlyWrites: traits.costly_writes, waitersHoldBack: traits.waiters_hold_back } };
}

/** Returns why a server has exited before it listened. */
export function adviceIn(stderr: string): string {
  return stderr.trim() || "pawl serve exited without a message";
}
