package serve

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
)

// unrenewed is the TTL of locks whose holders don't renew them: those of Terraform and of
// FleetLock. They end by release or by force. After a week nobody comes back for them.
const unrenewed = 7 * 24 * time.Hour

// unrenewedClaim returns the claim of a holder that never renews. A store that keeps locks
// only for a short time is no place for it.
func (h *Handler) unrenewedClaim(in acquireIn) (driver.Claim, error) {
	if most := h.traits.MaxTTL; most > 0 && most < unrenewed {
		return driver.Claim{}, h.traits.TooLong("the store "+h.traits.Name, fmt.Sprintf("expires locks after at most %v without a renewal, and this protocol never renews. Start the server with another store", most))
	}
	in.TTL = integer(unrenewed.Milliseconds())
	return h.claim(in)
}

// withTail returns c with another tail in its ID.
func withTail(c driver.Claim, tail string) driver.Claim {
	c.ID = c.ID[:strings.LastIndexByte(c.ID, '.')+1] + tail
	return c
}

// ownerless reports whether c is a lock of the protocol with this prefix that names no user,
// as servers of release 7d17174 write them.
func ownerless(c driver.Claim, prefix string) bool {
	return strings.HasPrefix(c.Key, prefix) && strings.HasSuffix(c.ID, "."+mutexTail(c.Key, unrenewed))
}

// attemptAgain asks for c. If the claim in the way is the caller's own, it gets that grant
// again, with a new TTL.
func (h *Handler) attemptAgain(ctx context.Context, u user, c driver.Claim, own func(driver.Claim) bool) error {
	done := h.acquiring(u, c.Key)
	grant, err := h.try(ctx, c)
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		if held.Holder.Key = c.Key; own(held.Holder.Claim) {
			c.ID = held.Holder.ID
			grant, err = h.try(ctx, c)
		}
	}
	done(grant, err)
	return err
}

// drop releases the claim of holder. It ends that claim or none: if the holder has changed
// meanwhile, its ID has too.
func (h *Handler) drop(u user, holder driver.Holder) answer {
	c := holder.Claim
	c.Grant = driver.Grant{} // as after a lost answer, because Inspect doesn't tell all of it
	if err := h.end(c); err != nil && !errors.Is(err, driver.ErrLost) {
		return h.storeFailed("release", c.Key, err, "Try again")
	}
	h.noteRelease(u, holder.Claim)
	return answer{http.StatusOK, struct{}{}}
}
