import { now, responseTimeout } from "../runtime/timers.js";
import type { Call } from "../store/store.js";

/** The longest timeout of a script. Redis rejects late duplicates of a released claim's acquire for twice this long. */
export const SCRIPT_TIMEOUT = 5000;

/** One operation on a key, which may take several scripts. */
export interface Request {
  op: string;
  call: Call;
  slot: number;
  /** When it times out, on the clock of `now`. No acquire is sent after that. */
  end: number;
  /** No caller waits for it, so it does not keep the process alive. */
  background?: boolean;
}

export function describe({ op, call }: Pick<Request, "op" | "call">): string {
  return `${op} ${JSON.stringify(call.key)}`;
}

export class Timeout extends Error {}

/** Settles like promise, unless the request times out or is cancelled first. A caller's timer keeps the process alive. */
export function inTime<T>({ end, call, background }: Request, promise: Promise<T>, turns = 1): Promise<T> {
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      stopTimeout();
      stopListening?.();
    };
    const fail = (error: Error): void => {
      stop();
      reject(error);
    };
    const leftMs = Math.max(Math.ceil(end - now()), 1);
    const stopTimeout = responseTimeout(() => fail(new Timeout("Redis did not respond in time")), leftMs, { turns, ref: !background });
    const stopListening = call.signal?.onAbort(() => fail(new Error("the request was cancelled")));
    promise.then((value) => {
      stop();
      resolve(value);
    }, fail);
  });
}
