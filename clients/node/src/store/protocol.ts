// The responses of pawl serve, and the errors that they stand for. See serve/openapi.yaml.
import { LockHeldError, PawlError, UnavailableError, withHolder } from "../errors.js";
import type { Response } from "../rules/attempts.js";
import type { Holder } from "../types.js";
import { defaultPause, paused } from "./pause.js";
import type { Answers, StoredHolder } from "./store.js";

export interface Responses extends Omit<Answers, "force"> {
  "force-release": object;
}

const FIELDS: Record<keyof Responses, Record<string, string>> = {
  acquire: { token: "bigint", left_ms: "number", waited_ms: "number", handle: "string" },
  renew: { left_ms: "number" },
  release: {},
  withdraw: {},
  ask: {},
  "force-release": {},
  lock: { holders: "object" },
};

/** The statuses with which the server passes on a response of its store: done, gone and locked. */
export const STORE_STATUSES = [200, 410, 423];

/** Matches the code of an error that a wrong certificate or scheme causes. */
export const TLS_FAILURE = /CERT|SIGNATURE|^ERR_SSL|^EPROTO$/;

const notArrived = new WeakSet<UnavailableError>();

/** Reports whether the request that failed with error may have reached the store. */
export function mayHaveArrived(error: UnavailableError): boolean {
  return !notArrived.has(error);
}

export function unavailable(message: string, arrived: boolean, options?: ErrorOptions): UnavailableError {
  const error = new UnavailableError(message, options);
  if (!arrived) notArrived.add(error);
  return error;
}

const denials = new WeakSet<object>();

/** Reports whether the store does not permit the request to the server. */
export function isDenial(error: unknown): boolean {
  return error instanceof PawlError && denials.has(error);
}

/** The store does not have the claim. If repeated is set, the server got this release before. */
export class GoneError extends PawlError {
  constructor(message: string, readonly reason: string, readonly repeated: boolean) {
    super(message);
  }
}

/** The key of a once job has no known holder, as when a SQL transaction blocks it. */
export class BlockedError extends LockHeldError {}

/** The holder of a once job's key started ageMs ago, and has not finished although its period is over. */
export class OverdueError extends LockHeldError {
  constructor(message: string, readonly ageMs: number) {
    super(message);
  }
}

/** The store has rejected the user name or the password. */
export class LoginError extends PawlError {}

/** Classifies the error of an acquire request. */
export function responseOf(error: unknown): Response {
  if (error instanceof BlockedError) return "blocked";
  if (error instanceof LockHeldError) return "held";
  if (error instanceof UnavailableError) return defaultPause(error) ? "paused" : "unavailable";
  if (error instanceof LoginError) return "login-failed";
  return isDenial(error) ? "denied" : "refused";
}

export function firstHolder(holders?: StoredHolder[]): Holder | undefined {
  return holders?.[0]?.holder ? holderOf(holders[0]) : undefined;
}

/** The milliseconds since a holder's grant, if the store knows them, and it has not finished. */
export const workingFor = new WeakMap<Holder, number>();

/** The name by which the store can force a holder's release. It is no property, because on Redis it is a secret. */
export const storedName = new WeakMap<Holder, string>();

export function holderOf({ holder: name, label, token, left_ms, age_ms = -1, done, shared, weight = 1 }: StoredHolder): Holder {
  const share = shared ? { weight } : {};
  const holder = { label, token: token ? BigInt(token) : undefined, leftMs: left_ms >= 0 ? left_ms : undefined, ...share };
  if (token && age_ms >= 0 && !done) workingFor.set(holder, age_ms);
  storedName.set(holder, name);
  return holder;
}

type Answer = Record<string, unknown>;

/** Returns the answer in a response of pawl serve, or throws its error. `what` describes the request. */
export function decode(op: keyof Responses, what: string, status: number, text: string, isPrivate: boolean): object {
  const answer = parseAnswer(text);
  if (answer && status === 200 && isComplete(op, answer)) return answer;

  const isTruncated = !answer && STORE_STATUSES.includes(status) && /^(\{|$)/.test(text);
  if (isTruncated) throw new UnavailableError(`${what}: the response was truncated`);

  const said = answer?.summary ?? answer?.error;
  const why = typeof said === "string" ? said : "the response is not from pawl serve. Check the URL and the proxy";
  const rejection = answer && rejectionIn(answer, status, why);
  if (rejection) throw rejection;

  const message = isPrivate ? why : `${what}: status ${status}: ${why}`;
  throw failureIn(answer ?? {}, status, message, isPrivate);
}

/** Returns undefined unless text is JSON. The token is read from the text, because a number would round it. */
function parseAnswer(text: string): Answer | undefined {
  try {
    const token = /"token"\s*:\s*(\d+)/.exec(text)?.[1];
    const answer = Object(JSON.parse(text)) as Answer;
    answer.token = token && BigInt(token);
    return answer;
  } catch {
    return undefined;
  }
}

function isComplete(op: keyof Responses, answer: Answer): boolean {
  return Object.entries(FIELDS[op]).every(([name, type]) => typeof answer[name] === type);
}

/** Returns the error if the store has said that the key is held, or that the claim is gone. */
function rejectionIn(answer: Answer, status: number, why: string): PawlError | undefined {
  if (status === 423 && answer.blocked === true) return new BlockedError(why);
  if (status === 423) return heldError(why, answer.holders as StoredHolder[] | undefined, answer.overrun === true);
  if (answer.code === "holder_changed") return new GoneError(why, "expired", false);
  if (status !== 410) return undefined;

  const reason = typeof answer.reason === "string" ? answer.reason : "expired";
  return new GoneError(why, reason, answer.repeated === true);
}

/** Returns the error of a request that was invalid or has failed. */
function failureIn(answer: Answer, status: number, message: string, isPrivate: boolean): Error {
  const { code, field, paused_ms, retry_after_ms } = answer;
  if (field === "ttl_ms" || field === "every_ms") return new RangeError(message);
  if (status === 503 && typeof paused_ms === "number") {
    return paused(unavailable(message, false), { leftMs: paused_ms, atLeastMs: 0, reason: String(answer.pause_reason) });
  }
  if (code === "not_done" && typeof retry_after_ms === "number") {
    return Object.assign(unavailable(message, false), { retryAfterMs: retry_after_ms }); // an explicit quarantine
  }
  const wasNotExecuted = status === 408 || status === 429 || code === "not_done" || code === "stopping";
  if (wasNotExecuted) return unavailable(message, false);

  // A shared server's store credentials may be fixed while the caller waits, so a denial there is temporary. A private
  // server has this process's own credentials, so its denial is final.
  const isFinalDenial = isPrivate && code === "denied";
  const isServerError = status === 500 || status >= 502;
  const error = isServerError && !isFinalDenial ? new UnavailableError(message) : new PawlError(message);
  if (code === "denied") denials.add(error);
  return error;
}

export function heldError(why: string, holders: StoredHolder[] | undefined, overrun: boolean): LockHeldError {
  if (overrun) return withHolder(new OverdueError(why, holders?.[0]?.age_ms ?? Infinity), firstHolder(holders));
  return withHolder(new LockHeldError(why + onceHint(holders?.[0])), firstHolder(holders));
}

/** Explains a key that stays locked for a period, which would otherwise look like a stuck lock. */
function onceHint(holder?: StoredHolder): string {
  if (holder?.done) return `. The job has already run, and can run again in ${Math.ceil(holder.left_ms / 1000)} s`;
  return holder?.kind === "once" ? ". The job has already started, and may still be running" : "";
}
