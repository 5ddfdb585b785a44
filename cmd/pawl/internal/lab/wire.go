//go:build unix

package lab

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/pawlock/pawl/driver"
)

// A wire is one client's connection to a store, which a scenario can cut.
type wire struct {
	driver.Backend
	isCut atomic.Bool
}

// cut cuts the wire until the end of the scenario.
func (w *wire) cut(s *stage) {
	w.isCut.Store(true)
	s.atEnd(func() { w.isCut.Store(false) }) // reconnect the wire, so that closing the client does not block
}

// errCut wraps driver.ErrRefused, which tells the client that the request was never sent, as after a
// failed dial.
var errCut = fmt.Errorf("%w: the connection is cut", driver.ErrRefused)

// Acquire implements driver.Backend.
func (w *wire) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if w.isCut.Load() {
		return driver.Grant{}, errCut
	}
	return w.Backend.Acquire(ctx, c)
}

// Renew implements driver.Backend.
func (w *wire) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if w.isCut.Load() {
		return driver.Grant{}, errCut
	}
	return w.Backend.Renew(ctx, c)
}

// Release implements driver.Backend.
func (w *wire) Release(ctx context.Context, c driver.Claim) error {
	if w.isCut.Load() {
		return errCut
	}
	return w.Backend.Release(ctx, c)
}
