// The interface that claims and leases use. Its implementations are HttpStore, RedisStore and MemoryStore.
import type { Cancellation } from "../runtime/cancellation.js";
import type { Notice } from "../types.js";
import type { Contact } from "./contact.js";
import type { Queues } from "./turns.js";

/** What a claim asks for. The names are those of serve/openapi.yaml. */
export interface ClaimFields {
  key: string;
  label: string;
  ttl_ms: number;
  slots?: number;
  /** How many of the slots it takes. Default 1. */
  weight?: number;
  shared?: true;
  /** The interval of a once job's schedule. The store derives the period from it. */
  every_ms?: number;
}

/** Identifies a grant. Its text is what `detach` returns. A store accepts any such text, and its own objects. */
export interface Handle {
  toString(): string;
}

export interface Grant {
  token: bigint;
  /** How long the holder can rely on the grant, counted from waited_ms after it sent the request. */
  left_ms: number;
  waited_ms: number;
  handle: Handle;
  /** The longest time between two renewals, whatever the TTL, if the store has such a limit. */
  renew_within_ms?: number;
  /** How many tokens are reserved, beginning with token. If the request has asked, but it is missing, the store can't. */
  block?: number;
}

/** A holder as the store shows it. */
export interface StoredHolder {
  holder: string;
  label: string;
  token: number;
  left_ms: number;
  shared: boolean;
  weight?: number;
  kind?: string;
  done?: boolean;
  /** The time since its grant, if it holds the lock and the store knows. */
  age_ms?: number;
}

export interface Requests {
  /**
   * A retry has the same id, and gets the same grant or place in the queue. late_ms is how much of a once job's period
   * has passed before this request. wantsBlock asks for the tokens that hand-overs need.
   */
  acquire: ClaimFields & { id: string; wait_ms: number; late_ms?: number; wantsBlock?: boolean };
  withdraw: ClaimFields & { id: string };
  renew: { handle: Handle; detach?: boolean };
  /** retry frees a once lock's period, so the job can run again. resumed means that another process acquired the lock. */
  release: { handle: Handle; retry: boolean; resumed?: boolean };
  lock: undefined;
  /** label names the sender. */
  ask: { why: string; label: string };
  /** holder is that field of a StoredHolder. */
  force: { holder: string; why: string; label?: string };
}

export interface Answers {
  acquire: Grant;
  withdraw: object;
  renew: { left_ms: number; notice?: Notice | null; renew_within_ms?: number };
  release: object;
  lock: { holders: StoredHolder[] };
  ask: object;
  /** It rejects with GoneError if the holder has changed. */
  force: object;
}

export interface Call {
  key: string;
  timeoutMs: number;
  signal?: Cancellation;
  contact: Contact;
}

/** Each rejects with LockHeldError, GoneError, UnavailableError or, if a retry won't help, another PawlError. */
export type Operations = { [Op in keyof Requests]: (request: Requests[Op], call: Call) => Promise<Answers[Op]> };

/** What decides how a multi waits: see Go's driver.Traits. */
export interface Traits {
  /** Writes are too costly for rounds of tries, so a multi takes its keys in order from the start. */
  readonly costlyWrites: boolean;
  /**
   * If the store loses a lock, only clients with a place in its queue keep away from the holder. A multi must therefore
   * neither pause nor wait in the lobby.
   */
  readonly waitersHoldBack: boolean;
}

export const NO_TRAITS: Traits = { costlyWrites: false, waitersHoldBack: false };

/** For a server that does not tell its traits. They are safe on every store. */
export const ASSUMED_TRAITS: Traits = { costlyWrites: false, waitersHoldBack: true };

/** How messages name a store, and what its clients share. */
export interface StoreInfo {
  /** This process has its own connections to the store, and its own credentials. */
  readonly private: boolean;
  /** Requests go to a private server, which this process starts again if it has exited. */
  readonly isChildProcess?: boolean;
  /** Names the destination of requests in their errors. */
  readonly name: string;
  /** What to do if a request gets no response. */
  readonly advice: string;
  /** Identifies the store: clients of the same server have the same value. */
  readonly identity: unknown;
  /** The store's name for messages, without its password. */
  readonly storeName: string;
  readonly traits: Traits;
  readonly queues: Queues;
  /** Each client calls it once. */
  close(): void | Promise<void>;
}

export interface Store extends StoreInfo, Operations {}
