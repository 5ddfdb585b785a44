/** Removes a value from its list. It may be called twice. */
export type Remove = () => void;

interface Entry<T> {
  value: T;
  previous?: Entry<T>;
  next?: Entry<T>;
}

/**
 * A linked list for values that are added and removed with each lock. A Set would be simpler, but the hash tables that V8
 * discards keep their values alive until a full garbage collection, and with them all objects of those locks. A Set is also a
 * slow queue: to find its first value, V8 skips all that were deleted since it last rebuilt the table.
 */
export class List<T> {
  #first?: Entry<T>;
  #last?: Entry<T>;

  get first(): T | undefined {
    return this.#first?.value;
  }

  add(value: T): Remove {
    let entry: Entry<T> | undefined = { value, previous: this.#last, next: undefined };
    if (this.#last) this.#last.next = entry;
    else this.#first = entry;
    this.#last = entry;
    return () => {
      if (!entry) return;
      if (entry.previous) entry.previous.next = entry.next;
      else this.#first = entry.next;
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
