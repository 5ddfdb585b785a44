package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// queuedClaims is a backend that remembers which claims wait in the store's queues. A process
// that is killed may have many timed waiters for one key, and each would delay the live waiters
// behind it. So its private server takes them out of the queue before it exits.
type queuedClaims struct {
	driver.Backend

	mu     sync.Mutex
	byID   map[string]queuedClaim // guarded by mu
	pruned time.Time              // guarded by mu
}

type queuedClaim struct {
	driver.Claim
	expires time.Time
}

func newQueuedClaims(b driver.Backend) *queuedClaims {
	return &queuedClaims{Backend: b, byID: map[string]queuedClaim{}}
}

// Acquire implements driver.Backend.
func (q *queuedClaims) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	grant, err := q.Backend.Acquire(ctx, c)
	if held, ok := errors.AsType[*driver.HeldError](err); ok && held.Place > 0 {
		q.add(c)
	} else {
		q.forget(c)
	}
	return grant, err
}

// Release implements driver.Backend.
func (q *queuedClaims) Release(ctx context.Context, c driver.Claim) error {
	q.forget(c)
	return q.Backend.Release(ctx, c)
}

func (q *queuedClaims) add(c driver.Claim) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.byID[c.ID] = queuedClaim{c, now.Add(c.TTL)}
	if now.Sub(q.pruned) > time.Minute { // a fork that is killed never releases its claims
		q.pruned = now
		maps.DeleteFunc(q.byID, func(_ string, old queuedClaim) bool { return now.After(old.expires) })
	}
}

func (q *queuedClaims) forget(c driver.Claim) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.byID, c.ID)
}

// leaveQueues gives up all places but the first for each key. It returns when ctx ends at the latest.
func (q *queuedClaims) leaveQueues(ctx context.Context) {
	byKey := map[string][]driver.Claim{}
	q.mu.Lock()
	for _, c := range q.byID {
		byKey[c.Key] = append(byKey[c.Key], c.Claim)
	}
	q.mu.Unlock()
	var keys sync.WaitGroup
	for _, claims := range byKey {
		if len(claims) > 1 {
			keys.Go(func() { q.leaveQueue(ctx, claims) })
		}
	}
	done, finish := context.WithCancel(ctx)
	go func() {
		keys.Wait()
		finish()
	}()
	<-done.Done()
}

// leaveQueue is leaveQueues for the claims of one key.
//
// It must not release them: their process may be alive, and hold one by now through another
// server. A try gives up a place too, and never ends a grant. But a try can be granted, and then
// nobody would release the lock. So the first of them stays, because the others can't overtake it.
func (q *queuedClaims) leaveQueue(ctx context.Context, claims []driver.Claim) {
	const listed = 100
	state, err := q.Inspect(ctx, claims[0].Key, listed)
	if err != nil || state.Waiting < 2 {
		return // the places expire by themselves
	}
	for _, h := range state.Holders {
		if i := slices.IndexFunc(claims, func(c driver.Claim) bool { return c.ID == h.ID }); i >= 0 {
			claims = slices.Delete(claims, i, i+1)
			break
		}
	}
	for _, c := range claims {
		c.Queue = false
		if _, err := q.Backend.Acquire(ctx, c); !errors.Is(err, driver.ErrHeld) {
			return
		}
	}
}
