import { randomUUID } from "node:crypto";

let mockedIds = 0;

export function newId(): string {
  const uuid = randomUUID() as string | undefined;
  return uuid ?? idWithoutCrypto();
}

/** Generates an ID when randomUUID returns undefined, as it can if an application's test mocks node:crypto. */
function idWithoutCrypto(): string {
  const words = [process.pid, Date.now(), Math.random() * 2 ** 32, ++mockedIds];
  return words.map((word) => (word >>> 0).toString(16).padStart(8, "0")).join("");
}
