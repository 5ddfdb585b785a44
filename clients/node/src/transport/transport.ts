import type { Cancellation } from "../cancellation.js";
import type { StoreInfo } from "../store.js";

/** Carries requests to a pawl serve, shared or private. It knows nothing of leases. */
export interface Transport extends StoreInfo {
  /** Returns the status and the body. A shared server calls connected when it has taken a connection. */
  exchange(request: Request, connected: () => void): Promise<[number, string]>;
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
