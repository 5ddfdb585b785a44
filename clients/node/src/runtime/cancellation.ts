/**
 * Cancels the waits and requests of one claim or lease. It replaces AbortController, which is slow to create and listen to.
 */
export class Cancellation {
  aborted = false;
  #reason: unknown;
  #listeners?: Set<() => void>;

  /** Only the first call counts. */
  abort(reason?: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.#reason = reason;
    this.#listeners?.forEach((listener) => listener());
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.#reason;
  }

  /** Registers listener for a later abort, and returns a function that removes it. */
  onAbort(listener: () => void): () => void {
    const listeners = (this.#listeners ??= new Set()).add(listener);
    return () => listeners.delete(listener);
  }
}
