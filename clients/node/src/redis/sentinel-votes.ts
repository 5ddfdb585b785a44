// Detects a sentinel that is partitioned together with its master, and so keeps naming it after a failover. See
// redis/internal/sentinel/votes.go.

/** What a sentinel said when it was last dialled. */
export interface Vote {
  /** The sentinel's IP address and port. One sentinel can be known both by name and by address, and counts once. */
  voter: string;
  master: string;
  epoch: number;
}

/**
 * Returns the master that has replaced the given one, if any. A successor needs both a higher config-epoch and more
 * sentinels. Neither is enough alone: a reinstalled sentinel restarts at epoch 0, and just after a failover most sentinels
 * still name the old master.
 */
export function successor(master: string | undefined, votes: Vote[]): string | undefined {
  const own = support(master, votes);
  if (own.sentinels === 0) return undefined;
  return votes.find((vote) => vote.epoch > own.epoch && support(vote.master, votes).sentinels > own.sentinels)?.master;
}

/** Moves the outvoted sentinels to the end, and otherwise keeps the order. ioredis uses the first that responds. */
export function outvotedLast<T>(sentinels: T[], voteOf: (sentinel: T) => Vote | undefined): T[] {
  const votes = sentinels.flatMap((sentinel) => voteOf(sentinel) ?? []);
  const next = successor(votes[0]?.master, votes);
  const outvoted = (sentinel: T): boolean => {
    const master = voteOf(sentinel)?.master;
    // If the first sentinel is outvoted, only those that name the successor go ahead of it, not one that names a third
    // master.
    return next === undefined ? successor(master, votes) !== undefined : master !== next;
  };
  return [...sentinels.filter((sentinel) => !outvoted(sentinel)), ...sentinels.filter(outvoted)];
}

function support(master: string | undefined, votes: Vote[]): { sentinels: number; epoch: number } {
  const own = votes.filter((vote) => vote.master === master);
  return { sentinels: new Set(own.map(({ voter }) => voter)).size, epoch: Math.max(...own.map(({ epoch }) => epoch)) };
}
