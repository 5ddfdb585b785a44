package serve

import (
	"github.com/pawlock/pawl/driver"
)

// An Observer hears what a [Handler] does for its clients. Any function may be nil. They are
// called concurrently, and must not block.
type Observer struct {
	// Acquiring is called for each valid request for a lock. The handler calls done, if it is
	// not nil, when the request ends. err is nil for a grant, [driver.ErrHeld] if the key is
	// taken, also [context.DeadlineExceeded] if a wait ran out, and [context.Canceled] if the
	// client has gone. Any other error is of the store.
	Acquiring func(key string) (done func(err error))

	// Lost is called when the handler learns that a lock ended without a release. The
	// reasons are those of [driver.LostError].
	Lost func(key, reason string)
}

// acquiring tells the observer of a request of u, and returns the function that tells the
// observer and the log of its end.
func (h *Handler) acquiring(u user, key string) func(driver.Grant, error) {
	var done func(error)
	if f := h.opts.Observer.Acquiring; f != nil {
		done = f(key)
	}
	return func(g driver.Grant, err error) {
		if err == nil {
			h.opts.Log.Debug("lock granted", "key", key, "token", g.Token, "user", u.name)
		}
		if done != nil {
			done(err)
		}
	}
}

func (h *Handler) noteRelease(u user, c driver.Claim) {
	what := "claim withdrawn"
	if c.Grant.Token != 0 {
		what = "lock released"
		h.seen.end(nameOf(c))
	}
	h.opts.Log.Debug(what, "key", c.Key, "token", c.Grant.Token, "user", u.name)
}

// noteLoss tells the page and the observer of e, and reports whether it was news.
func (h *Handler) noteLoss(e event) bool {
	if !h.seen.end(e.Holder) {
		return false
	}
	h.seen.add(e)
	if f := h.opts.Observer.Lost; f != nil {
		f(e.Key, e.Reason)
	}
	return true
}
