package pawl

import (
	"context"
	"log/slog"
	"time"
)

// An Observer has functions that the client calls when something happens to its locks.
// Any of them may be nil.
//
// The client calls them from the goroutine on which the event happens. While some of them
// run, a lease waits for its renewal. So they must return soon, and must not call the
// client. They may be called concurrently.
type Observer struct {
	// Acquiring is called when an Acquire, a TryAcquire or a [Client.Resume] begins. Acquired
	// or NotAcquired follows, and has the same context or one made of it. A re-entrant lease
	// within another one is not told.
	Acquiring func(ctx context.Context, key string)

	// Waiting is called once for each Acquire that finds the key held. The HeldError says
	// who holds it.
	Waiting func(key string, held *HeldError)

	// Acquired is called after each grant. It gets how long the caller waited, and how
	// many attempts the client made: 0 if another goroutine of the client handed the lock
	// over. One call of Lost or Released follows.
	Acquired func(ctx context.Context, lease *Lease, waited time.Duration, attempts int)

	// NotAcquired is called when an attempt ends without a lease. It gets how long the
	// caller waited, and the error that the caller gets. That is ErrHeld if the key was
	// busy, or an error of the store. If the caller had waited, it is also
	// context.DeadlineExceeded or context.Canceled.
	NotAcquired func(ctx context.Context, key string, waited time.Duration, err error)

	// Renewed is called after each renewal. It gets how long the renewal took, and how
	// much of the lease was left when it came. A small value is an early warning.
	Renewed func(lease *Lease, took, left time.Duration)

	// RenewFailed is called after each renewal that was refused, or whose outcome is
	// unknown. Without another renewal the lease ends after left.
	RenewFailed func(lease *Lease, err error, left time.Duration)

	// Asked is called when somebody has asked the holder to release. The Notice says who
	// and why.
	Asked func(lease *Lease, n Notice)

	// Lost is called when a lease ended before it was released.
	Lost func(lease *Lease, err *LostError)

	// Released is called after the first release of a lease, and after a [Lease.Detach]. It
	// gets how long the lease was held, and the error that the release returned. If that is
	// ErrLost, the store had lost the claim, and Lost is not called.
	Released func(lease *Lease, held time.Duration, err error)

	// Trouble is called after a failure of the store, if an Acquire will try again, or if
	// a claim must be withdrawn later. It is also called if an Acquire finds a holder
	// with another capacity for the key.
	Trouble func(op, key string, err error)
}

func (o *Observer) released(l *Lease, held time.Duration, err error) {
	if o.Released != nil {
		o.Released(l, held, err)
	}
}

func (o *Observer) trouble(op, key string, err error) {
	if o.Trouble != nil {
		o.Trouble(op, key, err)
	}
}

// LogObserver returns an Observer that writes to log. Renewals and grants have level
// debug, waiting and requests to release info, trouble warn, and loss error.
func LogObserver(log *slog.Logger) *Observer {
	return &Observer{
		Waiting: func(key string, held *HeldError) {
			log.Info("pawl: waiting", "key", key, "holder", held.Holder.Label, "place", held.Place, "left", held.Left)
		},
		Acquired: func(_ context.Context, l *Lease, waited time.Duration, attempts int) {
			log.Debug("pawl: acquired", "key", l.Key(), "token", l.Token().Number, "waited", waited, "attempts", attempts)
		},
		NotAcquired: func(_ context.Context, key string, waited time.Duration, err error) {
			log.Debug("pawl: not acquired", "key", key, "waited", waited, "err", err)
		},
		Renewed: func(l *Lease, took, left time.Duration) {
			log.Debug("pawl: renewed", "key", l.Key(), "token", l.Token().Number, "took", took, "left", left)
		},
		RenewFailed: func(l *Lease, err error, left time.Duration) {
			log.Warn("pawl: not renewed", "key", l.Key(), "token", l.Token().Number, "err", err, "left", left)
		},
		Asked: func(l *Lease, n Notice) {
			log.Info("pawl: asked for", "key", l.Key(), "token", l.Token().Number, "by", n.By, "why", n.Why)
		},
		Lost: func(l *Lease, err *LostError) {
			log.Error("pawl: lost", "key", l.Key(), "token", l.Token().Number, "reason", err.Reason)
		},
		Released: func(l *Lease, held time.Duration, err error) {
			if err != nil {
				log.Warn("pawl: released", "key", l.Key(), "token", l.Token().Number, "held", held, "err", err)
				return
			}
			log.Debug("pawl: released", "key", l.Key(), "token", l.Token().Number, "held", held)
		},
		Trouble: func(op, key string, err error) {
			log.Warn("pawl: trouble", "op", op, "key", key, "err", err)
		},
	}
}
