package open

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/storeurl"
)

// Existing opens u for a command that acquires no locks. If the store does not exist yet, Existing
// does not create it, and all locks appear free until another process has created the store.
func Existing(u *storeurl.URL) (driver.Backend, error) {
	if unmade := StoreOf(u).Unmade; unmade == nil || !unmade(u) {
		return u.Open()
	}
	return &awaited{Backend: memory.New(nil), url: u}, nil
}

// An awaited is the backend for a store that did not exist when it was opened.
type awaited struct {
	driver.Backend // an empty in-memory store, used until the real one exists
	url            *storeurl.URL

	mu   sync.Mutex
	made driver.Backend // guarded by mu: the real store, once it exists
}

func (a *awaited) now() (_ driver.Backend, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.made == nil {
		if StoreOf(a.url).Unmade(a.url) {
			return a.Backend, nil
		}
		a.made, err = a.url.Open()
	}
	return a.made, err
}

// Acquire implements driver.Backend.
func (*awaited) Acquire(context.Context, driver.Claim) (driver.Grant, error) {
	return driver.Grant{}, fmt.Errorf("%w: the store was opened read-only", driver.ErrUnsupported)
}

// Traits implements driver.Backend. A store that does not exist has no name and gives no guarantees.
func (*awaited) Traits() driver.Traits { return driver.Traits{} }

// Inspect implements driver.Backend.
func (a *awaited) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	b, err := a.now()
	if err != nil {
		return driver.State{}, err
	}
	return b.Inspect(ctx, key, q)
}

// List implements driver.Backend.
func (a *awaited) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	b, err := a.now()
	if err != nil {
		return func(yield func(driver.Holder, error) bool) { yield(driver.Holder{}, err) }
	}
	return b.List(ctx, prefix)
}

// Close implements driver.Backend.
func (a *awaited) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.made == nil {
		return a.Backend.Close()
	}
	return errors.Join(a.made.Close(), a.Backend.Close())
}
