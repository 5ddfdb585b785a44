package pawl

import (
	"context"
	"errors"
	"log/slog"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/acquire"
	"github.com/pawlock/pawl/internal/outage"
	"github.com/pawlock/pawl/internal/retry"
)

// watchForOutage tells the client's [outage.Watch] how an attempt has ended, and reports what that decides.
// givesUp says that w makes no further attempt.
func (w *waiter) watchForOutage(e *acquire.Event, givesUp bool) {
	c := w.lock.client
	own := &w.failures
	if w.campaign != nil {
		own = w.campaign
	}

	switch {
	case e.Kind != acquire.Replied && e.Kind != acquire.Abandoned:
	case e.Err == nil, errors.Is(e.Err, driver.ErrHeld):
		if c.outages.Answered(w.claim.Key, e.Sent, own) {
			c.reportOutage(nil)
		}
	case driver.Final(e.Err), errors.Is(e.Err, driver.ErrLost): // the fault is the request's
	case errors.Is(w.ctx.Err(), context.Canceled), c.closed.Err() != nil: // the store had no time to respond
	default:
		f := outage.Failure{Key: w.claim.Key, Sent: e.Sent, At: c.now().At, Reached: retry.Ends(e.Err), Campaigns: w.campaign != nil}
		if pause, ok := errors.AsType[*driver.Pause](e.Err); ok {
			f.Reached = true
			if givesUp {
				f.PauseLeft = pause.Left
			}
		}
		if c.outages.Failed(f, own) {
			c.reportOutage(c.fail("acquire", w.claim.Key, e.Err))
		}
	}
}

// reportOutage reports that acquires fail with err, or if err is nil, that they no longer do.
func (c *Client) reportOutage(err error) {
	if f := c.opts.Observer.Outage; f != nil {
		f(c.traits.Name, err)
		return
	}
	logOutage(slog.Default(), c.traits.Name, err)
}

// logOutage writes the end of an outage at the level of its beginning, so that no filter hides only the end.
func logOutage(log *slog.Logger, store string, err error) {
	if err == nil {
		log.Warn("pawl: " + store + " grants locks again")
		return
	}
	log.Warn("pawl: "+store+" grants no locks", "err", err)
}
