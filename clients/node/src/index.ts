export { Client } from "./client.js";
export { LockHeldError, LockLostError, PawlError, UnavailableError } from "./errors.js";
export type { ClientOptions, Lease, Lock, LockOptions, Notice } from "./types.js";
