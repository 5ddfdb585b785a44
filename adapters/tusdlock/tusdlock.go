// Package tusdlock locks uploads across several [github.com/tus/tusd/v2] servers, so that only
// one request at a time works on an upload:
//
//	composer := handler.NewStoreComposer()
//	store.UseIn(composer) // all servers must share this store
//	tusdlock.New(client).UseIn(composer)
//	h, err := handler.NewHandler(handler.Config{BasePath: "/files/", StoreComposer: composer})
//
// A browser that loses its connection resumes the upload in a new request, perhaps on another
// server, while the old request still waits for data. The new request then asks the old one to
// release the lock. The old request learns of this at its next renewal, by default within 10
// seconds, which is a third of the TTL. The new request fails after tusd's AcquireLockTimeout, by
// default 20 seconds, so with a longer TTL set [pawl.Options].RenewEvery.
package tusdlock

import (
	"context"
	"errors"
	"time"

	"github.com/tus/tusd/v2/pkg/handler"

	"github.com/pawlock/pawl"
)

// A Locker locks uploads. It implements [handler.Locker].
type Locker struct{ client *pawl.Client }

// askEvery is how long a request waits for the lock before it asks the holder again to release it.
// The lock may have passed to a third request in the meantime, which has not been asked yet.
const askEvery = time.Second

// New returns a Locker that takes its locks through client. An upload's key is "tusd/" followed
// by the upload ID.
func New(client *pawl.Client) *Locker {
	return &Locker{client.With(pawl.Options{Wait: askEvery})}
}

// UseIn registers l as the locker of tusd's store composer.
func (l *Locker) UseIn(composer *handler.StoreComposer) { composer.UseLocker(l) }

// NewLock returns the lock for an upload, without acquiring it or contacting the store.
func (l *Locker) NewLock(id string) (handler.Lock, error) {
	return &lock{client: l.client, key: "tusd/" + id}, nil
}

type lock struct {
	client *pawl.Client
	key    string
	lease  *pawl.Lease
}

// Lock acquires the upload's lock. If the lock is held, Lock asks the holder to release it, and waits.
// Once the lock is acquired, requestUnlock is called if another request asks for the lock, or if the
// lock is lost. In both cases tusd stops the current request, and keeps the data that it has received.
//
// If ctx is done before the lock is acquired, the error is [handler.ErrLockTimeout].
func (l *lock) Lock(ctx context.Context, requestUnlock func()) error {
	mutex := l.client.Mutex(l.key)
	lease, err := mutex.TryAcquire(ctx)
	for errors.Is(err, pawl.ErrHeld) && ctx.Err() == nil {
		if err = l.client.AskRelease(ctx, l.key, "another request wants to continue the upload"); err == nil {
			lease, err = mutex.Acquire(ctx)
		}
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return handler.ErrLockTimeout
	case err != nil:
		return err
	}
	l.lease = lease
	held := lease.Context(context.WithoutCancel(ctx))
	go func() {
		select {
		case <-lease.Revoked():
		case <-held.Done():
			if errors.Is(context.Cause(held), pawl.ErrReleased) {
				return
			}
		}
		requestUnlock()
	}()
	return nil
}

// Unlock releases the lock. If it was lost, the error wraps a [*pawl.LostError].
func (l *lock) Unlock() error { return l.lease.Release(context.Background()) }
