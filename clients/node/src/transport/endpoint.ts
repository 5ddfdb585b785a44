import type { ChildProcess } from "node:child_process";
import type { SocketConnectOpts } from "node:net";

export const EXITED = "the server has exited";

/** Where HTTP requests go. */
export interface Target {
  origin: string;
  socketPath?: string;
  /** They may have a secret, so keep a target out of public fields and errors. */
  headers: Record<string, string>;
  /**
   * A private server on a port has this check, to be called before a write. Any user can take over the port of a
   * dead server. And unlike on a Unix socket, the first write to a dead server may succeed.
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
  /** socket is the field of the server's start line. */
  endpoint(socket: string, child: ChildProcess): Endpoint;
}
