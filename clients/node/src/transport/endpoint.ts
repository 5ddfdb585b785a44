import type { ChildProcess } from "node:child_process";
import type { SocketConnectOpts } from "node:net";

export const EXITED = "the server has exited";

/** Where HTTP requests go. */
export interface Target {
  origin: string;
  socketPath?: string;
  /** The headers may contain a secret, so keep a Target out of public fields and errors. */
  headers: Record<string, string>;
  /**
   * Set for a private server that listens on a TCP port. Call it before a write, because any user can take over a dead
   * server's port. Also, unlike on a Unix socket, the first write to a dead server may succeed.
   */
  hasExited?(): boolean;
}

/** Where one process of a private server listens. */
export interface Endpoint extends Target {
  address: SocketConnectOpts;
  /** Reports whether a new connection would reach that process, and nobody else. */
  isOurs(): boolean;
  /** Removes the files that a killed server has left. */
  remove?(): void;
}

/** One start of a private server. */
export interface Launch {
  options: { env: NodeJS.ProcessEnv; windowsHide?: boolean };
  /** `socket` is the address from the JSON line that the server prints once it is listening. */
  endpoint(socket: string, child: ChildProcess): Endpoint;
}
