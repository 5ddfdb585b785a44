import type { Request } from "../request.js";
import type { Entry } from "./ledger.js";
import type { Pause } from "./member.js";

/**
 * All that a RollClient may ask of Redis, like Go's roll.Store. ScriptRollStore implements it with the scripts, and the model
 * in redis/internal/rollmodel with simulated servers. Any request may be lost, late or executed twice.
 */
export interface RollStore {
  /** Runs greet.lua on the roll in the request's slot. */
  register(request: Request, greeting: Greeting): Promise<Reply>;
  /** Runs beat.lua there. It returns the time of the heartbeat, or 0 if the client must register again. */
  heartbeat(request: Request, ticket: string, entry: string, seen: number): Promise<number>;
  /** Runs left.lua for a lease. To learn only who the master is, pass a lock's key, or nothing for the roll in the request's slot. */
  lookup(request: Request, about?: Entry | string): Promise<Lookup>;
  /** Opens a new connection to home, which has slot. It returns undefined if it can't. */
  probe(slot: number, home: string): Probe | undefined;
  /** Returns the address of slot in the slot map, or "" if there is no cluster, or no connection. */
  home(slot: number): string;
  /** Reports whether there is a connection, and with it a cluster's slot map. */
  isConnected(): boolean;
  connect(request: Request): Promise<unknown>;
  /** Reloads the slot map in the background. */
  reloadSlots(): void;
  /** Warns of a server that can have no quarantine. */
  unprotected(why: string): void;
}

/** The arguments of greet.lua. */
export interface Greeting {
  /** The master with which the client last checked in, as "id:run", or "". */
  known: string;
  /** The server's time of its last greeting or heartbeat there, in microseconds. */
  seen: number;
  /** How long ago that master may last have renewed a lease. */
  agoMs: number;
  /** The longest lease that the client announces. */
  longestMs: number;
  /** Its name on the roll, or "". */
  entry: string;
  /** Its name from now on, or "" to sign off. */
  next: string;
  /** The master on which it has looked up its leases, or "". */
  checked: string;
  /** A lease is gone there, or too short. */
  lost: boolean;
  /** "id:born" of the master that it met last at this address, or "". */
  met: string;
}

/** The response to a greeting. */
export type Reply =
  /** The server has no ID, so there is no quarantine. */
  | { kind: "nameless" }
  /**
   * The client must first look up its leases. If intact is set, the master has all that it wrote until its last heartbeat.
   * If removed is set too, only the times say so, because the client's entry is gone.
   */
  | { kind: "look"; master: string; intact: boolean; removed: boolean }
  /** now and born are the server's times, in microseconds. The pause counts from the reply. */
  | { kind: "checkedIn"; master: string; ticket: string; now: number; born: number; pause?: Pause };

export interface Lookup {
  /** The ID of the master that has responded. */
  owner: string;
  /** How long it keeps the lease. See `keeps` for a negative time. */
  leftMs: number;
}

/** A connection that only finds out whether the server responds. Call adopt or close when its outcome is known. */
export interface Probe {
  /** A stalled server has accepted the connection, but did not respond in time. The promise never rejects. */
  readonly outcome: Promise<"responded" | "stalled" | "failed">;
  /** Reports whether the TCP handshake is still incomplete. */
  isDialing(): boolean;
  /** Makes later requests leave the connection that they have used so far. */
  adopt(): void;
  close(): void;
}
