/** What an explicit quarantine adds to its longest TTL. */
export const QUARANTINE_SLACK = 1000;

/** The options of a client on Redis, with their defaults filled in. */
export interface Settings {
  prefix: string;
  /** The explicit quarantine, or 0. */
  quarantineMs: number;
  noQuarantine: boolean;
  allowEviction: boolean;
}
