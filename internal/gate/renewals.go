package gate

import (
	"context"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Renewals lets the renewals and downgrades of one claim pass one at a time. On a slow store
// they overlap. If each is a conditional write, they would make each other fail. The zero value
// is ready for use.
type Renewals struct{ gate Gate }

// A renewal has succeeded.
type renewal struct {
	claim driver.Claim
	grant driver.Grant
	sent  time.Time
}

// Do calls send in its turn, with the newest Ref of c. It sends nothing if a renewal like that of
// c was sent after this call began, and has succeeded. The TTL of the grant counts from the
// beginning of the call, so it includes the time of waiting.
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
			*last = renewal{} // the claim may have changed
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
