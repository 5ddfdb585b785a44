package sentinel

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/redis"
)

// Confirmed wraps the backend of a Sentinel URL. It reports a grant or a renewal only if the master
// that gave it is not cut off, as [evidence] decides.
type Confirmed struct {
	driver.Backend
	witness *witness
}

// Confirm wraps b, which sends its requests through node, a result of [Follower.Wrap].
func (f *Follower) Confirm(b driver.Backend, node redis.Node) Confirmed {
	return Confirmed{b, newWitness(f, node)}
}

// AskMembers is like the function [AskMembers]. The response also counts as evidence, which saves the
// first grant a round trip.
func (b Confirmed) AskMembers(ctx context.Context, address string) ([]string, error) {
	return b.witness.askSentinel(ctx, address)
}

var errMoved = retry.Mark(errors.New("the master has changed during the request"), retry.ErrPassing)

// Acquire implements driver.Backend.
func (b Confirmed) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.grant(ctx, c, b.Backend.Acquire)
}

// Renew implements driver.Backend.
func (b Confirmed) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return b.grant(ctx, c, b.Backend.Renew)
}

// grant sends a request, and confirms its master. If the client has moved to another master
// meanwhile, grant sends it once more, which is safe for an acquire and for a renewal.
func (b Confirmed) grant(ctx context.Context, c driver.Claim, send func(context.Context, driver.Claim) (driver.Grant, error)) (driver.Grant, error) {
	responders := &b.witness.follower.responders
	var doubt error
	for range 2 {
		sent, mark := time.Now(), responders.mark()
		g, err := send(ctx, c)
		switch {
		case err != nil && doubt != nil && !decided(err):
			return driver.Grant{}, doubt // a refusal of this copy would not prove that nothing was done
		case err != nil:
			return g, err
		}

		master, known := responders.since(mark)
		if !known {
			doubt = errMoved
			continue
		}
		if doubt = b.witness.confirm(ctx, master, sent); doubt == nil {
			return g, nil
		}

		// The client's own sentinel may be cut off too, and then never announces the successor.
		n, follows := b.witness.node.(*followingNode)
		if !follows || !n.vote(ctx, true) {
			break
		}
	}
	return driver.Grant{}, doubt
}

// decided reports whether err is a master's decision about the claim.
func decided(err error) bool {
	return errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost)
}

// Close implements driver.Backend.
func (b Confirmed) Close() error {
	b.witness.close()
	return b.Backend.Close()
}
