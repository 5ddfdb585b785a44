// The interface to a Redis client library. This package imports no such library. It never sends commands on the
// application's client, which may be in a transaction, blocked, subscribed or closed.

export const USE_A_URL = "pass a URL instead of the Redis client. A URL needs the pawl binary: see docs/start/node.md";

/** How many event loop turns one connection may need: for DNS, TCP, TLS, authentication and a first command. */
export const CONNECT_TURNS = 10;
/** How many event loop turns a command may need on an open connection. node-redis writes it only in the next turn. */
export const COMMAND_TURNS = 3;

/** Opens connections with the settings of the application's client. */
export interface Library {
  /** The application's client. */
  readonly client: object;
  /** The server's address for messages, without a password. */
  readonly address: string;
  readonly keyPrefix: string;
  readonly sharded: boolean;
  readonly tls: boolean;
  /** The turns of the event loop that a dial may need. */
  readonly dialTurns: number;
  /** The database of the locks. A cluster has none. */
  readonly database?: number;
  /** Returns a query parameter from the URL of the application's client, or undefined. */
  parameter(name: string): unknown;
  /** Returns the reason to reject new locks if the application's client may have switched databases, or else undefined. */
  checkDatabase(): string | undefined;
  /**
   * Opens a connection for scripts. Any error closes the connection and calls onEnd, possibly more than once. onUnwatched
   * is called when the connection could miss a failover from then on. graceMs is added to the library's own timeouts.
   */
  dial(onEnd: OnEnd, onUnwatched: () => void, graceMs: number): Connection;
  /**
   * Opens a pub/sub connection. In a cluster it connects to master, or else to any known master, and returns undefined if
   * it knows none.
   */
  dialSubscriber(onEnd: OnEnd, master?: string): Subscriber | undefined;
  /** Returns the library for one master of a cluster, or undefined if it does not know that master. */
  node?(master: string): Library | undefined;
}

export type OnEnd = (cause?: Error) => void;

/** A connection that never reconnects, so the library neither queues nor resends. It does not keep the process alive. */
export interface Socket {
  /** Resolves once the connection is authenticated and has selected its database. */
  readonly opened: Promise<unknown>;
  close(): void;
}

export interface Connection extends Socket {
  send(command: "eval" | "evalsha", args: string[]): Promise<unknown>;
  readonly cluster?: {
    /** Returns the master of a hash slot, if it is known. */
    masterOf(slot: number): string | undefined;
    /** Closes the connection to that master, and reloads the slots. */
    disconnect(slot: number): void;
    reload(): void;
  };
  /** Reports whether the TCP handshake is still incomplete. A connection to a whole cluster lacks it. */
  dialing?(): boolean;
}

export interface Subscriber extends Socket {
  /** The address of its node, in a cluster. */
  readonly node?: string;
  subscribe(channel: string, onMessage: (text: string) => void): Promise<unknown>;
  ping(): Promise<unknown>;
}

/** A command was not sent, because its cluster node accepted no connection. */
export class NotSent extends Error {}

export interface Address {
  host?: string;
  port?: number;
  path?: string;
}

export function formatAddress({ path, host = "localhost", port = 6379 }: Address = {}): string {
  return path ?? `${host}:${port}`;
}

export function urlParameter(url: unknown, name: string): string | undefined {
  return typeof url === "string" ? new URLSearchParams(url.split("?")[1]).getAll(name)[0] : undefined;
}

/** Adds graceMs to a connect timeout, unless that is turned off. */
export function extended(timeoutMs: number, graceMs: number): number {
  return timeoutMs && timeoutMs + graceMs;
}

export function ignore(): undefined {
  return undefined;
}
