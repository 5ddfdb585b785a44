// What the store needs of a Redis client library. The package imports none, and sends nothing on the application's
// client: that may be in a transaction, blocked, subscribed or closed.

export const USE_A_URL = "pass a URL instead of the Redis client. A URL needs the pawl binary: see docs/start/node.md";

/** The turns of the event loop that one connection may need: for DNS, TCP, TLS, the login and a first command. */
export const CONNECT_TURNS = 10;
/** The turns that a command may need on an open connection. node-redis writes it only in the next one. */
export const COMMAND_TURNS = 3;

/** Opens connections with the settings of the application's client. */
export interface Library {
  /** The application's client. */
  readonly client: object;
  /** It has no password. */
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
  /** Returns why new locks must be rejected, if the application's client may use another database than ours. */
  checkDatabase(): string | undefined;
  /**
   * Any error ends a connection. It then calls onEnd, perhaps more than once. It calls onUnwatched if it might miss
   * a failover from now on. graceMs is added to the library's own timeouts.
   */
  dial(onEnd: OnEnd, onUnwatched: () => void, graceMs: number): Connection;
  /** In a cluster it connects to master, or else to any known master. It returns undefined if it knows none. */
  dialSubscriber(onEnd: OnEnd, master?: string): Subscriber | undefined;
}

export type OnEnd = (cause?: Error) => void;

/** It never reconnects, so the library neither queues nor resends. It keeps no process alive. */
export interface Socket {
  /** Resolves once the connection is logged in, and in its database. */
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
  };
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
