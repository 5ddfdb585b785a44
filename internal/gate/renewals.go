package gate

import (
	"context"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Renewals serializes the renewals and downgrades of each claim. On a slow store they would overlap,
// and if each is a conditional write, they would make each other fail. The zero value is ready to use.
type Renewals struct{ gate Gate }

// A renewal records a successful renewal or downgrade.
type renewal struct {
	claim driver.Claim
	grant driver.Grant
	sent  time.Time
}

// Do renews or downgrades the claim c by calling send. It first waits until earlier calls of Do for
// that claim have finished, and passes send the newest Grant.Ref that they obtained.
//
// If an equivalent renewal was sent while this call was waiting, and has succeeded, Do reuses its
// result and does not call send. The returned grant's TTL counts from the start of this call, so it
// includes the time spent waiting.
func (r *Renewals) Do(ctx context.Context, c driver.Claim, send func(context.Context, driver.Claim) (driver.Grant, error)) (driver.Grant, error) {
	began := time.Now()
	l, leave := r.gate.enter(ctx, c.ID, 1)
	if l == nil {
		return driver.Grant{}, driver.Late(ctx)
	}
	defer leave()
	last := &l.last
	follows := last.claim.Key == c.Key && last.grant.Token == c.Grant.Token
	if follows {
		c.Grant.Ref = last.grant.Ref
	}
	if !follows || !last.sent.After(began) || last.claim.TTL != c.TTL || c.Floor != 0 || c.Downgrade || last.claim.Units() != c.Units() {
		sent := time.Now()
		g, err := send(ctx, c)
		if err != nil {
			*last = renewal{} // the failed request may have changed the claim, so the last result can't be reused
			return g, err
		}
		*last = renewal{c, g, sent}
	}
	g := last.grant
	if follows {
		g.TTL += last.sent.Sub(began)
	}
	return g, nil
}
