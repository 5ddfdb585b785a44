package driver

import (
	"context"
	"iter"
)

// A Backend keeps claims in a store. All methods must be safe for concurrent use.
//
// Once a grant has been reported to a caller, only its release, a forced release or the expiry of
// its TTL may end it. The holder may be another process, and may send the requests for one ID
// through several backends. No clean-up, Close or duplicate request may therefore remove a claim
// that any backend may have reported as granted. The exceptions are data loss in the store, the
// expiry of a ZooKeeper session, and a reboot of the store's machine for a claim without
// [Claim].Persist.
//
// A method need not return as soon as its context is done, because the core stops waiting for it
// then. Any work that the backend has started for the call must still terminate on its own.
//
// A backend that deletes the records of idle keys keeps each record for at least five minutes, unless
// [Claim].SingleUse is set. A client of package serve may retry an Acquire that long after its claim has
// ended, and should get [ErrLost].
//
// Every parameter is an argument. A backend that wraps another passes on the whole [Claim] or [Query].
type Backend interface {
	// Acquire makes one attempt to get c granted. It never waits for other claims to free the key.
	//
	// If the ID is already granted, Acquire returns the same grant again, and restarts its TTL. The
	// claim keeps its Weight and Capacity until it ends. If the ID's grant has already been released
	// or lost, the error is [ErrLost].
	//
	// With c.Downgrade, Acquire never creates a new grant: if the ID does not hold the key, the
	// error is [ErrLost], and nothing is stored. If c has fewer [Claim.Units] than the granted
	// claim, the granted claim takes the Weight and Capacity of c, and waiters are notified of the
	// freed units. Because the response may be lost, later requests may carry the old size or the
	// new one, and neither changes the claim's size. If an Acquire or a Renew carries the old size,
	// its grant reports the new one in [Grant].Units.
	//
	// If other claims block c, Acquire returns a [*HeldError]. If c.Queue is set and the backend is
	// fair, c keeps a place in the queue. Otherwise nothing is stored for c.
	//
	// If the deadline of ctx is less than a quarter of c.TTL away, a backend may postpone the write
	// that queues c, so that it does not compete with a holder's renewal. Then c is not queued yet,
	// and [HeldError].Place is 0. A backend may also postpone its write if contention with other
	// clients keeps it from writing before the deadline. If c was already queued, its place then lasts
	// only for the TTL of an earlier Acquire.
	//
	// A request that reaches the store after the deadline of ctx must not return a grant. A store
	// that can check the deadline rejects the request with [ErrRefused]. In other stores, such as
	// etcd, a late write can still take the key. That grant is not reported to anyone, the outcome
	// is unknown, and the claim stays until it is withdrawn or expires.
	Acquire(ctx context.Context, c Claim) (Grant, error)

	// Wait returns when another Acquire of c may succeed. It may return early, or with an error:
	// that costs only one more attempt. h is the error of the previous Acquire, and Wait must not
	// miss any change that happened after that request was sent.
	Wait(ctx context.Context, c Claim, h *HeldError) error

	// Renew restarts the TTL of c.Grant if the ID and the token match the stored claim, and raises
	// the key's token counter to c.Floor. The token stays the same. If c is not granted, or was
	// released with a Keep, Renew returns [ErrLost]. It never recreates a lost grant.
	Renew(ctx context.Context, c Claim) (Grant, error)

	// Release withdraws c, whether it holds or waits. If c holds and c.Keep > 0, c can't be renewed
	// any more, but keeps the key locked until c.Keep has elapsed. Releasing a claim that was never
	// granted (c.Grant.Token 0) is no error. If c was granted, and the store no longer has it, the
	// error is [ErrLost]. Release never touches another claim. If c has a token, it also leaves alone
	// a later grant to the same ID.
	//
	// A second Release of c returns nil or [ErrLost], because a store need not remember the first.
	// If a caller repeats a Release because its answer was lost, it treats ErrLost as success,
	// unless the reason is [Forced].
	Release(ctx context.Context, c Claim) error

	// Revoke asks the holder whose claim ID is id to release key: the holder's next Renew returns n in
	// its grant. If n.Force is set, Revoke removes the claim immediately, and the holder finds n in
	// its ErrLost. If id does not hold key, the error is [ErrLost]: the holder has changed.
	//
	// A notice replaces an earlier one for the same holder, but never another holder's unheard request:
	// see [MaxNotices]. A request for a holder that has no notice may fail with [ErrNoticeLimit]
	// instead. A forced release never does.
	Revoke(ctx context.Context, key, id string, n Notice) error

	// Inspect returns the holders of key, and then its waiters in order of arrival. If nobody holds the
	// key, that is no error. Forced releases, nested runs and quorums base decisions on the result, so it
	// is current unless q.AllowStale is set: if it may come from a replica or a cache, Inspect fails.
	Inspect(ctx context.Context, key string, q Query) (State, error)

	// List yields the holders of all keys that begin with prefix, in no particular order. It must not
	// block the store, so it may miss concurrent changes. If one key can't be read, List yields an
	// error with a Holder that has only the Key, and continues. It stops after any other error.
	// [State.Listed] fills in the holders' fields about waiters.
	List(ctx context.Context, prefix string) iter.Seq2[Holder, error]

	// Traits returns the backend's guarantees. It does no I/O, and its result never changes.
	Traits() Traits

	// Close frees the resources that the backend created. It never closes a client that it was
	// given, and releases no claims: they expire after their TTL.
	Close() error
}
