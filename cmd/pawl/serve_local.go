package main

import (
	"context"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
)

// localHolders is the backend of a private server. Its holders die with this machine, as those
// of pawl run do. So only their periods must outlive a reboot.
type localHolders struct{ driver.Backend }

// Acquire implements driver.Backend.
func (b localHolders) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Persist = handle.Marked(c.ID, handle.OnceMark)
	c.Local = c.Persist
	return b.Backend.Acquire(ctx, c)
}

// Renew implements driver.Backend.
func (b localHolders) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Persist = handle.Marked(c.ID, handle.OnceMark)
	c.Local = c.Persist
	return b.Backend.Renew(ctx, c)
}
