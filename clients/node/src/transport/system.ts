import type { Launch } from "./endpoint.js";
import * as unix from "./unix.js";
import * as windows from "./windows.js";

/** How an operating system finds and runs the pawl binary. */
interface System {
  PROGRAM_FILE: string;
  /** Returns what to spawn for a name or a path, unless it is known to be missing. */
  locate(program: string): string | undefined;
  leavesServerToInit(): boolean;
  /** Returns the promise that closing the last client must await, if any. `reaped` settles when the server has exited. */
  awaitExit(reaped: Promise<unknown>): Promise<unknown> | undefined;
  prepareLaunch(env: NodeJS.ProcessEnv): Launch;
}

export const system: System = process.platform === "win32" ? windows : unix;
