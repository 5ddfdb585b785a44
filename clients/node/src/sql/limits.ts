// An open transaction keeps the fence's row locked, and so blocks the next holder. These settings make PostgreSQL end one
// that can no longer commit. They last for one transaction, which also works behind PgBouncer. Those that are already
// stricter, or that the server lacks, are skipped. Go's fence/fencesql/limits.go and Python's _limits.py set the same.

const SHORTEST_SILENCE = 30_000; // A brief network fault must not end a transaction.
const SHORTEST_ROW_WAIT = 5000; // Even a try must outwait the commit or rollback of the previous holder.
const LONGEST_TIMEOUT = 2 ** 31 - 1; // PostgreSQL rejects longer ones.

/** Returns a SQL expression that drops a machine which is cut off for ttlMs. One that is only slow answers keepalives. */
export function setKeepalives(ttlMs: number): string {
  // The first keepalive goes out after half of the silence, and three more intervals fill the rest.
  const seconds = Math.max(ttlMs, SHORTEST_SILENCE) / 1000;
  const [idle, interval] = [Math.floor(seconds / 2), Math.floor(seconds / 6)];
  return `(SELECT count(set_config(name, wanted::text, true))
FROM (VALUES ('tcp_keepalives_idle', ${idle}), ('tcp_keepalives_interval', ${interval}), ('tcp_keepalives_count', 3)) AS limits (name, wanted)
WHERE current_setting(name, true)::int > wanted)`;
}

/** Returns a SQL expression that ends the transaction after maxHoldMs, when it can't commit anyway. */
export function setTimeouts(maxHoldMs: number, ttlMs: number): string {
  if (maxHoldMs >= LONGEST_TIMEOUT) return "0";

  // This also ends a session that is stuck in sending a result. But Linux then ignores the count of keepalives, so it is set
  // only if it is the shorter limit.
  const userTimeout = maxHoldMs <= Math.max(ttlMs, SHORTEST_SILENCE) ? ", 'tcp_user_timeout'" : "";

  return tighten(`'idle_in_transaction_session_timeout', 'transaction_timeout', 'lock_timeout'${userTimeout}`, maxHoldMs);
}

/** Returns a SQL expression that limits each wait for a row to ms. Unlike the other timeouts, it closes no connection. */
export function setLockTimeout(ms: number): string {
  return ms < LONGEST_TIMEOUT ? tighten("'lock_timeout'", ms) : "0";
}

/**
 * Returns two SQL expressions. The first limits the wait for the fence's rows to leftMs, the rest of the wait limit. The
 * second, whose value is empty, gives the work its own limit back.
 */
export function limitRowWait(leftMs: number): { limit: string; restore: string } {
  const ms = Math.ceil(Math.max(leftMs, SHORTEST_ROW_WAIT));
  if (ms >= LONGEST_TIMEOUT) return { limit: "''", restore: "''" };
  return {
    limit: `set_config('pawl.lock_timeout', current_setting('lock_timeout'), true) || ${setLockTimeout(ms)}`,
    restore: "left(set_config('lock_timeout', current_setting('pawl.lock_timeout'), true), 0)",
  };
}

/** Returns a SQL expression that lowers timeouts to ms. names is a list of SQL strings. */
function tighten(names: string, ms: number): string {
  // The value of tcp_user_timeout has no unit, so "ms" is added. Each timeout is set to 0 first, because PostgreSQL does not
  // shorten a running timer.
  return `(SELECT count(set_config(name, '0', true) || set_config(name, '${ms}ms', true))
FROM unnest(ARRAY[${names}]) name, current_setting(name, true) setting
WHERE (CASE WHEN setting ~ '[a-z]' THEN setting ELSE setting || 'ms' END)::interval NOT BETWEEN '1ms' AND '${ms}ms')`;
}
