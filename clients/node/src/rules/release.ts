// Decides what it means if a release finds that the store no longer has the claim.

/** What the store says about a claim that it no longer has. */
interface Gone {
  readonly reason: string;
  /** The server has received this release before. */
  readonly repeated: boolean;
}

/** What the client knew when the last request of a release failed. */
export interface Circumstances {
  /** An earlier request of this release may have reached the store. */
  readonly earlierMayHaveArrived: boolean;
  /** The lease had not expired yet. */
  readonly stillValid: boolean;
}

/** Reports whether the lock was lost during the work, although the lease was valid when its release began. */
export function wasLostBeforeRelease(gone: Gone, { earlierMayHaveArrived, stillValid }: Circumstances): boolean {
  if (gone.reason === "forced") return true; // Nothing below explains a forced release.

  const mayBeHarmless =
    earlierMayHaveArrived || // An earlier request may have removed the claim.
    gone.repeated || // So may a copy of this request.
    !stillValid; // The claim may have expired during the release, when the work was already over.
  return !mayBeHarmless;
}
