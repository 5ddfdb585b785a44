import http from "node:http";
import https from "node:https";
import { unescape } from "node:querystring";
import { createSecureContext, type SecureContextOptions } from "node:tls";

import { LockHeldError, PawlError, UnavailableError } from "./errors.js";
import type { ClientOptions } from "./types.js";

export interface Grant {
  token: bigint;
  left_ms: number;
  waited_ms: number;
  handle: string;
}

interface Answers {
  acquire: Grant;
  renew: { left_ms: number };
  release: object;
  withdraw: object;
}

const MAX_ANSWER = 1 << 20;
// A TLS handshake costs more than a renewal, so connections are used again. They idle so briefly that a
// retry soon gets a new one if the old ones have died in silence.
const POOL = { keepAlive: true, timeout: 2000, autoSelectFamily: true };
const FIELDS: Record<keyof Answers, Record<string, string>> = {
  acquire: { token: "bigint", left_ms: "number", waited_ms: "number", handle: "string" },
  renew: { left_ms: "number" },
  release: {},
  withdraw: {},
};
const NOTHING_DONE = /^this server is stopping|^the request did not arrive completely$|nothing was done\. Try again$/;

const notArrived = new WeakSet<UnavailableError>();

/** Reports whether the request that failed with error may have reached the store. */
export function mayHaveArrived(error: UnavailableError): boolean {
  return !notArrived.has(error);
}

function unavailable(message: string, arrived: boolean, options?: ErrorOptions): UnavailableError {
  const error = new UnavailableError(message, options);
  if (!arrived) notArrived.add(error);
  return error;
}

/** The store does not have the claim. If repeated is set, the server got this release before. */
export class GoneError extends PawlError {
  constructor(message: string, readonly forced: boolean, readonly repeated: boolean) {
    super(message);
  }
}

/** Sends requests to pawl serve. */
export class Server {
  reached = false;
  readonly #base: string;
  readonly #headers: Record<string, string> = { "Content-Type": "application/json" };
  readonly #agent: http.Agent;

  constructor(address: string, { token, tls }: ClientOptions) {
    const url = URL.canParse(address) ? new URL(address) : undefined;
    if (!url || !/^https?:$/.test(url.protocol) || url.search || url.hash || url.pathname.includes("@")) {
      // The message leaves out the URL, which may have a password.
      throw new TypeError("give the URL of pawl serve, such as http://localhost:7295; percent-encode a login");
    }
    this.#base = url.origin + url.pathname.replace(/\/+$/, "");
    if (tls && url.protocol !== "https:") throw new TypeError("tls needs a URL that begins with https://");
    this.#agent = url.protocol === "https:"
      ? new https.Agent({ ...POOL, secureContext: createSecureContext(tls as SecureContextOptions | undefined) })
      : new http.Agent(POOL);
    if (token !== undefined) {
      if (url.username || url.password || !/^[ -~]+$/.test(token.trim())) {
        throw new TypeError("token must be one line of ASCII, and the URL must have no login beside it");
      }
      this.#headers.Authorization = `Bearer ${token.trim()}`;
    } else if (url.username || url.password) {
      const login = Buffer.from(unescape(`${url.username}:${url.password}`));
      this.#headers.Authorization = `Basic ${login.toString("base64")}`;
    }
  }

  /** Sends one request. After an UnavailableError its outcome is unknown, and it may be repeated. */
  async post<Op extends keyof Answers>(
    op: Op, key: string, body: object, timeoutMs: number, signal?: AbortSignal,
  ): Promise<Answers[Op]> {
    const what = `${op} ${JSON.stringify(key)} at ${this.#base}`;
    const progress = { sent: false };
    const [status, text] = await this.#exchange(op, body, timeoutMs, progress, signal).catch((cause: unknown) => {
      const { code = "", message } = cause as NodeJS.ErrnoException;
      throw /CERT|SIGNATURE|^ERR_SSL|^EPROTO$/.test(code)
        ? new PawlError(`${what}: ${message}. Check the URL and the option tls`, { cause })
        : unavailable(`${what}: ${message || code}. Check that pawl serve runs there`, progress.sent, { cause });
    });
    return decode(op, what, status, text) as Answers[Op];
  }

  #exchange(
    op: string, body: object, timeoutMs: number, progress: { sent: boolean }, signal?: AbortSignal,
  ): Promise<[number, string]> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw new Error("aborted");
      const url = `${this.#base}/v1/${op}`;
      const options = { agent: this.#agent, method: "POST", headers: this.#headers };
      const request = (this.#agent instanceof https.Agent ? https : http).request(url, options, (answer) => {
        let text = "";
        answer.setEncoding("utf8").on("data", (part: string) => {
          text += part;
          if (text.length > MAX_ANSWER) request.destroy(new Error("the answer is too long"));
        });
        answer.on("error", reject).on("end", () => resolve([answer.statusCode ?? 0, text]));
      });
      const timer = setTimeout(() => request.destroy(new Error("timed out")), timeoutMs);
      // The signal belongs to this request, and not to its connection, which others use later.
      const abort = (): void => void request.destroy(new Error("aborted"));
      signal?.addEventListener("abort", abort);
      request.on("socket", (socket) => {
        if (request.reusedSocket || !socket.connecting) {
          progress.sent = socket.writable && !socket.readableEnded;
        } else {
          socket.once("connect", () => (this.reached = true));
          socket.once(this.#agent instanceof https.Agent ? "secureConnect" : "connect", () => (progress.sent = true));
        }
      });
      request.on("error", reject).on("close", () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
      });
      request.end(JSON.stringify(body));
    });
  }
}

function decode(op: keyof Answers, what: string, status: number, text: string): object {
  let answer: Record<string, unknown> | undefined;
  try {
    const token = /"token"\s*:\s*(\d+)/.exec(text)?.[1]; // JSON.parse rounds above 2^53
    answer = { ...(JSON.parse(text) as object), token: token && BigInt(token) };
  } catch {
    if ([200, 410, 423].includes(status) && /^(\{|$)/.test(text)) {
      throw new UnavailableError(`${what}: the answer was cut off`);
    }
  }
  let why = "the answer is not from pawl serve. Check the URL and the proxy";
  if (answer) {
    const complete = Object.entries(FIELDS[op]).every(([name, type]) => typeof answer[name] === type);
    if (status === 200 && complete) return answer;
    if (typeof answer.error === "string") why = answer.error;
    if (status === 423) throw new LockHeldError(why);
    if (status === 410) throw new GoneError(why, answer.reason === "forced", answer.repeated === true);
  }
  const message = `${what}: status ${status}: ${why}`;
  if (status === 408 || status === 429 || NOTHING_DONE.test(why)) throw unavailable(message, false);
  throw new (status === 500 || status >= 502 ? UnavailableError : PawlError)(message);
}
