/** The base of the other errors. By itself it is a refusal that no retry cures, such as a wrong login. */
export class PawlError extends Error {
  override name = "PawlError";
}

/** Somebody else held the lock until the wait was over. */
export class LockHeldError extends PawlError {
  override name = "LockHeldError";
}

/** The lease has ended, and somebody else may hold the lock. */
export class LockLostError extends PawlError {
  override name = "LockLostError";
}

/** The server or its store did not answer in time. */
export class UnavailableError extends PawlError {
  override name = "UnavailableError";
}
