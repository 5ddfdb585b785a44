import { randomBytes, randomUUID } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";

import { testFakesTimers } from "./timers.js";

const DIGITS = 20;
const IDS_PER_READ = 32;

let unusedDigits = "";
let mockedIds = 0;

/**
 * Generates a UUID. Node's own generator keeps its state in memory, so all copies of a memory snapshot get the same UUIDs from
 * it. The first and the last group of digits therefore come from the kernel.
 */
export function newId(): string {
  const uuid = randomUUID() as string | undefined;
  if (uuid === undefined) return idWithoutCrypto();
  const digits = kernelDigits();
  return digits ? digits.slice(0, 8) + uuid.slice(8, 24) + digits.slice(8) : uuid;
}

/** Generates 16 hex digits that differ between copies of a memory snapshot. */
export function newName(): string {
  return kernelDigits()?.slice(0, 16) ?? randomBytes(8).toString("hex");
}

/**
 * Reports whether a stored claim's ID is of a kind that nobody sends again after its release. After its last dot, such an ID has
 * the Go library's mark 05, or only a number. The other kind has a digest there. The Go counterpart is handle.SingleUse.
 */
export function isSingleUse(id: string): boolean {
  return /\.(05[\d~]+|[\d~]{1,12})$/.test(id);
}

/**
 * Returns 20 random hex digits, or undefined if there is no /dev/urandom, or this process may not read it.
 *
 * A read for each ID would add half to the CPU time of a lock, so the IDs of one tick share a read. The rest is dropped
 * before any of their requests can get a response, so a snapshot has unused digits only if it also has a lock in progress.
 */
function kernelDigits(): string | undefined {
  if (!unusedDigits) {
    if (testFakesTimers()) return readKernelDigits()?.slice(0, DIGITS); // The test would count a fake tick as a pending timer.
    unusedDigits = readKernelDigits() ?? "";
    process.nextTick(() => (unusedDigits = ""));
  }
  const digits = unusedDigits.slice(0, DIGITS);
  unusedDigits = unusedDigits.slice(DIGITS);
  return digits || undefined;
}

function readKernelDigits(): string | undefined {
  if (process.platform === "win32") return undefined;
  try {
    const bytes = Buffer.alloc((IDS_PER_READ * DIGITS) / 2);
    const file = openSync("/dev/urandom", "r");
    try {
      return readSync(file, bytes) === bytes.length ? bytes.toString("hex") : undefined;
    } finally {
      closeSync(file);
    }
  } catch {
    return undefined;
  }
}

/** Generates an ID when randomUUID returns undefined, as it can if an application's test mocks node:crypto. */
function idWithoutCrypto(): string {
  const words = [process.pid, Date.now(), Math.random() * 2 ** 32, ++mockedIds];
  return words.map((word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
}
