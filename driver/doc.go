// Package driver is the contract between the core of pawl and the stores that keep its
// locks. You need it only to write a backend. If you use pawl, pass a [Backend] to
// pawl.New, and never call it.
//
// # The one rule
//
// A resource is a key with a number of units, its capacity. A claim is a request for some of those
// units, its weight. The claims on a key form a FIFO queue, and a claim holds the key if the claims
// ahead of it leave room:
//
//	weight of all live claims ahead + its own weight <= capacity
//
// A mutex is 1 of 1, a semaphore 1 of n, a reader 1 of [Unlimited], and a writer Unlimited of
// Unlimited. A backend implements the rule, and knows nothing about these kinds of lock.
//
// A claim whose weight is its capacity is exclusive. It is granted only if nobody else holds the key,
// and its weight counts as Unlimited when the rule is applied to another claim, whatever that claim's
// capacity is. Any other claim is a share.
//
// A backend may grant a share before the waiters ahead of it, if it delays none of them: the weights of
// the holders, those waiters and the share must add up to no more than the smallest Capacity among
// those waiters and the share. Such shares get their tokens in any order. A backend may also keep the
// strict order of arrival.
//
// # Identity before I/O
//
// The caller generates the ID of a claim before it sends anything. If the response to an Acquire is
// lost, the caller can either retry with that ID and get the same grant, or withdraw the claim by
// releasing it. After any error except [ErrHeld], [ErrLost], [ErrRefused], [ErrUnsupported],
// [ErrInvalid] and [ErrClosed] the outcome is unknown.
//
// The package drivertest has the conformance suite that every backend passes.
package driver
