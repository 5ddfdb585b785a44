package redis

import (
	"cmp"
	"context"
	"strconv"

	"github.com/pawlock/pawl/driver"
)

// Rejoin gives this server back a hold that a majority of its quorum still has. Only package quorum
// calls it, and states its rules. It waits for no replica and no disk, because the hold votes only
// through a later renewal, which does.
func (b *backend) Rejoin(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := cmp.Or(c.Validate(b.Traits()), validateFloor(c.Floor)); err != nil {
		return driver.Grant{}, err
	}
	k := b.names.of(c.Key)
	clock, err := b.learnClock(ctx, k)
	if err != nil {
		return driver.Grant{}, err
	}
	return b.runAcquire(ctx, b.node, c, k, clock, b.mode(c, k, clock)+modeRejoin, strconv.FormatUint(c.Grant.Token, 10))
}
