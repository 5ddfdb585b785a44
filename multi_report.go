package pawl

import (
	"context"
	"slices"
	"time"
)

// A multiReport tells the observer about one call of a Multi, whose rounds are hidden from it. The
// observer sees one wait for each key that has kept the Multi waiting, and the leases that the Multi
// keeps. It never sees a lease that is given back.
//
// Only the caller's goroutine uses a multiReport.
type multiReport struct {
	ctx   context.Context
	began time.Duration  // on the client's clock
	open  []reportedWait // the waits that have not been reported as ended
}

// A reportedWait is a lock for which Observer.Acquiring was called.
type reportedWait struct {
	lock      *Lock
	sawHolder bool // Observer.Waiting was called too
}

func (r *multiReport) index(l *Lock) int {
	return slices.IndexFunc(r.open, func(w reportedWait) bool { return w.lock.key == l.key })
}

// isOpen reports whether the observer knows that the Multi waits for l.
func (r *multiReport) isOpen(l *Lock) bool { return r.index(l) >= 0 }

// waiting reports that the Multi waits for l, unless the observer knows. The argument held is nil if the
// store was not asked.
func (r *multiReport) waiting(l *Lock, held *HeldError) {
	o := l.client.opts.Observer
	if !r.isOpen(l) {
		r.open = append(r.open, reportedWait{lock: l})
		if f := o.Acquiring; f != nil {
			f(r.ctx, l.key)
		}
	}

	wait := &r.open[r.index(l)]
	if held == nil || wait.sawHolder {
		return
	}
	wait.sawHolder = true
	if f := o.Waiting; f != nil {
		f(l.key, held)
	}
}

// reveal reports l as acquired, if it is hidden. A lease that is already lost stays hidden, and the Multi
// starts over.
func (r *multiReport) reveal(ctx context.Context, l *Lease) {
	k, o := l.claim, l.lock.client.opts.Observer
	k.mu.Lock()
	w := l.hiddenBy.Load()
	if w == nil || l.cause != nil {
		k.mu.Unlock()
		return
	}
	l.hiddenBy.Store(nil)
	notice := k.notice
	k.mu.Unlock()

	mustUnwind := true // only a panic in the observer leaves this set
	defer func() {
		if mustUnwind {
			l.discard()
		}
	}()
	r.announce(ctx, l, w)
	if o.Asked != nil && notice != nil {
		o.Asked(l, *notice)
	}
	mustUnwind = false
}

// announce reports that w has acquired l, and first the start of that wait if the observer has not seen it.
func (r *multiReport) announce(ctx context.Context, l *Lease, w *waiter) {
	defer l.announced.Done()
	c := l.lock.client

	began := w.began
	if i := r.index(l.lock); i >= 0 {
		r.open = slices.Delete(r.open, i, i+1)
		began = r.began
	} else if f := c.opts.Observer.Acquiring; f != nil {
		f(ctx, l.lock.key)
	}
	if f := c.opts.Observer.Acquired; f != nil {
		f(ctx, l, c.now().At-began, w.attempts)
	}
}

// fail reports that the open waits have ended with err.
func (r *multiReport) fail(err error) {
	for _, wait := range r.open {
		c := wait.lock.client
		if f := c.opts.Observer.NotAcquired; f != nil {
			f(r.ctx, wait.lock.key, c.now().At-r.began, err)
		}
	}
}

// hidden reports whether the observer must not see w, because a [multiReport] speaks for it.
func (w *waiter) hidden() bool { return w.multi != nil && w.multi.hidden }

// observer returns the callbacks for the start and the end of w's wait.
func (w *waiter) observer() *Observer {
	if w.hidden() {
		return new(Observer)
	}
	return w.lock.client.opts.Observer
}

// observer returns the callbacks for l's events.
func (l *Lease) observer() *Observer {
	if l.hiddenBy.Load() != nil {
		return new(Observer)
	}
	return l.lock.client.opts.Observer
}
