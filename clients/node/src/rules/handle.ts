import type { Size } from "./size.js";

export interface ParsedHandle {
  key: string;
  token: bigint;
  size: Size;
  once: boolean;
  id: string;
  ttlMs: number;
}

/**
 * Parses a handle. The server validates its other fields, and the store decides whether its lock is held. Errors never
 * include text, because anybody who has it can release the lock.
 */
export function parseHandle(text: string): ParsedHandle {
  try {
    const { k, f, w, c, e, i, t, s } = handleFields(text);
    if (typeof k === "string" && [f, w, c].every(Number.isSafeInteger)) {
      const unitsPerMs = typeof s === "string" ? 1 : 1e6; // The oldest format names its store in s, and counts milliseconds.
      const ttlMs = typeof t === "number" ? Math.ceil(t / unitsPerMs) : 0;
      const size = { weight: w as number, capacity: c as number };
      return { key: k, token: BigInt(f as number), size, once: Boolean(e), id: typeof i === "string" ? i : "", ttlMs };
    }
  } catch {
    // Malformed text gets the same error, below.
  }
  throw new TypeError("this is not the handle of a single lock: pass the handle from detach() or pawl acquire. If it has commas, resume each part");
}

/** Returns the handle of a lease that has got a later token of the same grant. */
export function withToken(text: string, token: bigint): string {
  const fields = { ...handleFields(text), f: Number(token) };
  return `pawl1.${Buffer.from(JSON.stringify(fields)).toString("base64url")}`;
}

/** Returns the JSON fields that Go's internal/handle defines. It throws unless text has the form of a handle. */
export function handleFields(text: string): Record<string, unknown> {
  const json = Buffer.from(/^pawl1\.([\w-]+)$/.exec(text.trim())?.[1] ?? "", "base64url").toString();
  return JSON.parse(json) as Record<string, unknown>;
}
