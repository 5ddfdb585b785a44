/** Stops the waits and requests of one claim or lease. An AbortController would do, but is slow to make and to listen to. */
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

  /** Lets a later abort call listener. It returns a function that undoes this. */
  onAbort(listener: () => void): () => void {
    const listeners = (this.#listeners ??= new Set()).add(listener);
    return () => listeners.delete(listener);
  }
}
