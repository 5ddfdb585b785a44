// How much of a key a lock takes: see "The one rule" in ARCHITECTURE.md.

export interface Size {
  /** How many units it takes. */
  readonly weight: number;
  /** How many units the key's holders may take together. For a read lock it has no limit. */
  readonly capacity: number;
}

/** Returns the size of a request with these fields. */
export function sizeOf({ slots = 1, weight = 1, shared }: { slots?: number; weight?: number; shared?: true }): Size {
  return { weight, capacity: shared ? Infinity : slots };
}

/** Reports whether the lock leaves no room for any other, whatever capacity that names. */
export function isExclusive({ weight, capacity }: Size): boolean {
  return weight === capacity;
}

/** Returns how many units the lock keeps from others. */
export function unitsOf(size: Size): number {
  return isExclusive(size) ? Infinity : size.weight;
}

/** Reports whether a lock has room beside others that take these units in all. */
export function fitsBeside(units: number, { weight, capacity }: Size): boolean {
  return units < Infinity && units + weight <= capacity;
}
