// Rejects the requests that pawl serve rejects on mem://, in the same words. See serve/claim.go.
import { inspect } from "node:util";

import { PawlError } from "../errors.js";
import { periodOf } from "../rules/period.js";
import type { ClaimFields } from "../store/store.js";

export const UNLIMITED = 2 ** 31 - 1;

const MIN_TTL = 100;
const MAX_TTL = 365 * 86_400_000;
const MAX_KEY = 65_536;
const MAX_LABEL = 512;

export function checkClaim({ key, label, ttl_ms, slots = 1, every_ms = 0 }: ClaimFields): void {
  if (typeof label !== "string") throw new PawlError("label must be a string");
  if (/\p{Cs}/u.test(`${key} ${label}`)) {
    throw new PawlError("the key or the label has half of a surrogate pair, which is not UTF-8: convert its text before you send it");
  }
  if (ttl_ms < MIN_TTL) {
    throw new RangeError(`ttl_ms is ${ttl_ms}ms: pawl serve, which the Python and Node packages also use, requires at least ${MIN_TTL}ms`);
  }
  if (ttl_ms > MAX_TTL) throw new RangeError(`ttl_ms is ${formatHours(ttl_ms)}: memory allows at most ${formatHours(MAX_TTL)}`);
  if (periodOf(every_ms) > MAX_TTL) {
    const kept = `which keeps the key for ${formatHours(periodOf(every_ms))}`;
    throw new RangeError(`every_ms is ${formatHours(every_ms)}, ${kept}: the longest period in this store is ${formatHours(MAX_TTL)}`);
  }
  if (slots > UNLIMITED) throw new PawlError(`slots is ${slots}: it must be 1 to ${UNLIMITED}`);
  checkKey(key);
  checkLabel("Label", label);
}

export function checkKey(key: string): void {
  if ((key ?? "") === "") throw new PawlError("Key is empty: name the resource to lock");
  if (typeof key !== "string") throw new PawlError(`key is ${inspect(key)}: pass a string`);
  checkSize("Key", key, MAX_KEY);
}

export function checkLabel(field: string, label: string): void {
  checkSize(field, label, MAX_LABEL);
  if (/[^ -~\x80-\uffff]/.test(label)) throw new PawlError(`${field} ${JSON.stringify(label.slice(0, 40))} has a control character`);
}

function checkSize(field: string, text: string, limit: number): void {
  const bytes = Buffer.byteLength(text);
  if (bytes > limit) throw new PawlError(`${field} has ${bytes} bytes: at most ${limit} are allowed`);
}

function formatHours(ms: number): string {
  return `${Math.floor(ms / 3_600_000)}h${Math.floor(ms / 60_000) % 60}m${(ms % 60_000) / 1000}s`;
}
