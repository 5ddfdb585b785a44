import { clearTimeout, now, setTimeout } from "../timers.js";
import type { Connection, Library } from "./library.js";
import { SCRIPT_TIMEOUT, Timeout } from "./request.js";
import { ServerState } from "./server-state.js";

const DIAL_TIMEOUT = 5000;
const IDLE_TIMEOUT = 30_000; // The application may never close its client.

/** One connection for scripts, from its dial to its end. */
export class Link {
  readonly dialledAt = now();
  readonly connection: Connection;
  /** Resolves when the link has opened or ended. */
  readonly settled: Promise<void>;
  opened = false;
  /** Why the link has ended. */
  ended?: Error;
  /** The next connection may lead to another server, with another clock and other settings. */
  readonly #servers = new Map<string | undefined, ServerState>();
  #timer: NodeJS.Timeout;
  #settle?: () => void;

  constructor(library: Library, onUnwatched: (link: Link) => void) {
    this.settled = new Promise((resolve) => (this.#settle = resolve));
    this.connection = library.dial(this.end, () => onUnwatched(this));
    this.#timer = setTimeout(() => this.end(new Timeout("Redis did not accept a connection in time")), DIAL_TIMEOUT).unref();
    this.connection.opened.then(() => {
      if (this.ended) return;
      this.opened = true;
      this.#endAfter(IDLE_TIMEOUT);
      this.#settle?.();
    }, this.end);
  }

  send(command: "eval" | "evalsha", args: string[]): Promise<unknown> {
    this.#timer.refresh();
    return this.connection.send(command, args);
  }

  serverOf(slot: number): ServerState {
    const master = this.connection.cluster?.masterOf(slot);
    let server = this.#servers.get(master);
    if (!server) this.#servers.set(master, (server = new ServerState()));
    return server;
  }

  /** Ends the link once the requests in flight have had their time. */
  retire(): void {
    if (!this.ended) this.#endAfter(SCRIPT_TIMEOUT);
  }

  readonly end = (cause = new Error("the connection was closed")): void => {
    if (this.ended) return;
    this.ended = cause;
    clearTimeout(this.#timer);
    this.#settle?.();
    this.connection.close();
  };

  #endAfter(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.end, ms).unref();
  }
}
