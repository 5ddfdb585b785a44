import { PawlError } from "../errors.js";
import { decode, type Responses, TLS_FAILURE, unavailable } from "../store/protocol.js";
import type { Answers, Call, Requests, Store, StoreWatch } from "../store/store.js";
import type { Request, Transport } from "./transport.js";
import type { Queues } from "../store/turns.js";

const SINGLE_USE = { "Pawl-Single-Use": "true" };
// The version that has late_ms. An older server then refuses a once job at once, and not first in an outage.
const ONCE_API = 3;

/** A store behind a pawl serve, shared or private. */
export class HttpStore implements Store {
  readonly private: boolean;
  readonly isChildProcess: boolean;
  readonly name: string;
  readonly advice: string;
  readonly store: unknown;
  readonly storeName: string;
  readonly queues: Queues;
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
    this.private = transport.private;
    this.isChildProcess = transport.private;
    this.name = transport.name;
    this.advice = transport.advice;
    this.store = transport.store;
    this.storeName = transport.storeName;
    this.queues = transport.queues;
  }

  acquire(request: Requests["acquire"], call: Call): Promise<Answers["acquire"]> {
    return this.#send("acquire", request.every_ms ? { ...request, api: ONCE_API } : request, call);
  }

  withdraw(request: Requests["withdraw"], call: Call): Promise<object> {
    return this.#send("withdraw", request, call);
  }

  renew({ handle, detach }: Requests["renew"], call: Call): Promise<Answers["renew"]> {
    return this.#send("renew", { handle }, call, detach ? { "Pawl-Detach": "true" } : SINGLE_USE);
  }

  /**
   * Omits SINGLE_USE for a resumed lease: only the process that generated a claim's ID can guarantee not to send it again.
   */
  release({ handle, retry, resumed }: Requests["release"], call: Call): Promise<object> {
    return this.#send("release", { handle, retry }, call, resumed ? {} : SINGLE_USE);
  }

  lock(_: undefined, call: Call): Promise<Answers["lock"]> {
    return this.#send("lock", undefined, call);
  }

  ask(request: Requests["ask"], call: Call): Promise<object> {
    return this.#send("ask", { key: call.key, ...request }, call);
  }

  force(request: Requests["force"], call: Call): Promise<object> {
    return this.#send("force-release", { key: call.key, ...request }, call);
  }

  close(): void | Promise<void> {
    return this.#transport.close();
  }

  async #send<Op extends keyof Responses>(op: Op, body: object | undefined, call: Call, headers: object = SINGLE_USE): Promise<Responses[Op]> {
    const { key, timeoutMs, signal, contact } = call;
    const path = body ? op : `${op}?key=${encodeURIComponent(key)}`;
    const request: Request = { path, body, headers, timeoutMs, signal, sent: false };
    const what = `${op} ${JSON.stringify(key)} at ${this.name}`;
    const [status, text] = await this.#transport.exchange(request, () => (contact.reached = true)).catch((cause: unknown) => {
      const { code = "", message } = cause as NodeJS.ErrnoException;
      // Bun 1.3 emits no connect event, so only the error code shows whether a connection was made.
      if (code === "ECONNREFUSED") request.sent = false;
      if (code === "ECONNRESET") contact.reached ||= !this.private;
      throw TLS_FAILURE.test(code)
        ? new PawlError(`${what}: ${message}. Check the URL and the tls option`, { cause })
        : unavailable(`${what}: ${message || code}. ${this.advice}`, request.sent, { cause });
    });
    const storeAnswered = [200, 410, 423].includes(status);
    if (storeAnswered) contact.warnedOfOutage = false;
    contact.reached ||= !this.private || storeAnswered || text.includes('"starting":true');
    if (contact.watch && op === "acquire") notePause(contact.watch, text);
    return decode(op, what, status, text, this.private) as Responses[Op];
  }
}

/** Tells watch of the pause that has delayed an acquire, if its response names one. */
function notePause(watch: StoreWatch, response: string): void {
  const [, ago, lasts] = /"pause":\{"began_ago_ms":(\d+),"lasts_ms":(\d+)\}/.exec(response) ?? [];
  const [, left = 0] = /"paused_ms":(\d+)/.exec(response) ?? [];
  if (ago !== undefined) watch.paused({ beganAgoMs: Number(ago), lastsMs: Number(lasts), leftMs: Number(left) });
}
