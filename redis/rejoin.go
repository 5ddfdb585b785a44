package redis

import (
	"cmp"
	"context"
	"strconv"

	"github.com/pawlock/pawl/driver"
)

// Rejoin restores a lock on this server that a majority of the quorum still holds. Only package
// quorum calls it, and documents when that is safe. It does not wait for replicas or the disk,
// because the restored lock counts towards a majority only after a renewal, which does wait.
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
