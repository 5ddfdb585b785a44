import type { Cancellation } from "../cancellation.js";
import type { Queues } from "../turns.js";

/** Carries requests to a pawl serve, shared or private. It knows nothing of leases. */
export interface Transport {
  readonly private: boolean;
  readonly name: string;
  readonly advice: string;
  /** It is equal for the clients of one server. */
  readonly store: unknown;
  /** It has no password. */
  readonly storeName: string;
  readonly queues: Queues;
  /** Returns the status and the body. A shared server calls connected when it has taken a connection. */
  exchange(request: Request, connected: () => void): Promise<[number, string]>;
  close(): void | Promise<void>;
}

export interface Request {
  path: string;
  /** Without one the request is a GET. */
  body?: object;
  headers: object;
  timeoutMs: number;
  signal?: Cancellation;
  /** It was given to an open connection. */
  sent: boolean;
}
