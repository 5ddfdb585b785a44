/** Removes a value from its list. It may be called twice. */
export type Remove = () => void;

interface Entry<T> {
  value: T;
  previous?: Entry<T>;
  next?: Entry<T>;
}

/**
 * A linked list for values that are added and removed with each lock. A Set would be simpler, but the hash tables that V8
 * discards keep their values alive until a full garbage collection, and with them all objects of those locks.
 */
export class List<T> {
  #last?: Entry<T>;

  add(value: T): Remove {
    let entry: Entry<T> | undefined = { value, previous: this.#last, next: undefined };
    if (this.#last) this.#last.next = entry;
    this.#last = entry;
    return () => {
      if (!entry) return;
      if (entry.previous) entry.previous.next = entry.next;
      if (entry.next) entry.next.previous = entry.previous;
      else this.#last = entry.previous;
      entry = entry.previous = entry.next = undefined;
    };
  }

  /** Returns a copy, with the oldest value first. */
  values(): T[] {
    const values = [];
    for (let entry = this.#last; entry; entry = entry.previous) values.push(entry.value);
    return values.reverse();
  }
}
