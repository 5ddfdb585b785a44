import { PawlError } from "../errors.js";
import type { Contact } from "../store/contact.js";
import { decode, type Responses, STORE_STATUSES, TLS_FAILURE, unavailable } from "../store/protocol.js";
import type { Answers, Call, Requests, Store, Traits } from "../store/store.js";
import type { Queues } from "../store/turns.js";
import type { Request, Transport } from "./transport.js";

const SINGLE_USE = { "Pawl-Single-Use": "true" };
const HAND_OVER = { "Pawl-Hand-Over": "true" }; // An older server ignores a header, but would refuse an unknown field.

/** A store behind a pawl serve, shared or private. */
export class HttpStore implements Store {
  readonly private: boolean;
  readonly isChildProcess: boolean;
  readonly name: string;
  readonly advice: string;
  readonly identity: unknown;
  readonly traits: Traits;
  readonly storeName: string;
  readonly queues: Queues;
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
    this.private = transport.private;
    this.isChildProcess = transport.private;
    this.name = transport.name;
    this.advice = transport.advice;
    this.identity = transport.identity;
    this.traits = transport.traits;
    this.storeName = transport.storeName;
    this.queues = transport.queues;
  }

  acquire({ wantsBlock, ...request }: Requests["acquire"], call: Call): Promise<Answers["acquire"]> {
    return this.#send("acquire", request, call, wantsBlock ? HAND_OVER : SINGLE_USE);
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
    const [status, text] = await this.#transport.exchange(request, () => contact.noteReached()).catch((cause: unknown) => {
      const { code = "", message } = cause as NodeJS.ErrnoException;
      if (TLS_FAILURE.test(code)) throw new PawlError(`${what}: ${message}. Check the URL and the tls option`, { cause });

      // Bun 1.3 emits no connect event, so only the error code shows whether a connection was made.
      if (code === "ECONNRESET" && !this.private) contact.noteReached();
      const mayHaveArrived = request.sent && code !== "ECONNREFUSED";
      throw unavailable(`${what}: ${message || code}. ${this.advice}`, mayHaveArrived, { cause });
    });

    const isFromStore = STORE_STATUSES.includes(status) || text.includes('"starting":true');
    if (isFromStore || !this.private) contact.noteReached();
    if (op === "acquire") notePause(contact, text);
    return decode(op, what, status, text, this.private) as Responses[Op];
  }
}

/** Tells contact of the pause that has delayed an acquire, if its response names one. */
function notePause(contact: Contact, response: string): void {
  const [, ago, lasts] = /"pause":\{"began_ago_ms":(\d+),"lasts_ms":(\d+)\}/.exec(response) ?? [];
  if (ago === undefined) return;

  const [, left = 0] = /"paused_ms":(\d+)/.exec(response) ?? [];
  const [, reason] = /"pause_reason":"(\w+)"/.exec(response) ?? [];
  contact.notePause({ beganAgoMs: Number(ago), lastsMs: Number(lasts), leftMs: Number(left) }, reason);
}
