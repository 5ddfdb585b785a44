package recipetest

import (
	"context"
	"errors"
	"strings"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// answer is [polltest.Answer]: it retries call after a timeout. On a virtual clock no response is
// late, so it calls only once.
func (s *stage) answer(ctx context.Context, call func() error) error {
	if s.virtual {
		return call()
	}
	return polltest.Answer(ctx, call)
}

// grant is like answer, but uses [polltest.Grant], for an attempt to acquire a key that should be
// available.
func (s *stage) grant(ctx context.Context, attempt func() error) error {
	if s.virtual {
		return attempt()
	}
	return polltest.Grant(ctx, attempt)
}

// A releaser is a lease of one key, or of several.
type releaser interface{ Release(context.Context) error }

// released releases lease, retrying after a timeout, and returns the result.
func (s *stage) released(lease releaser) error {
	return s.answer(s.ctx, func() error { return lease.Release(s.ctx) })
}

// done takes the error of a Do whose function succeeded. If that error is a timeout of the release,
// done retries the release and returns its result. Otherwise it returns err.
func (s *stage) done(lease releaser, err error) error {
	if !s.virtual && polltest.Unanswered(err) {
		return s.released(lease)
	}
	return err
}

// once calls o.Do once, with a function that calls run. It returns ErrHeld if the function was skipped
// because the period is used up.
func (s *stage) once(o *pawl.Once, run func()) error {
	var lease *pawl.Lease
	ran, err := o.Do(s.ctx, func(_ context.Context, l *pawl.Lease) error {
		lease = l
		run()
		return nil
	})
	switch {
	case ran != (lease != nil):
		return errors.New("the result of Do is wrong about whether the function ran")
	case ran:
		return s.done(lease, err)
	case err == nil:
		return pawl.ErrHeld
	}
	return err
}

// mustRun retries o.Do, as grant does, until it runs f. It returns the results of the last call.
func (s *stage) mustRun(o *pawl.Once, f func(context.Context, *pawl.Lease) error) (ran bool, err error) {
	_ = s.grant(s.ctx, func() error { // the outcome is in ran and err
		switch ran, err = o.Do(s.ctx, f); {
		case ran:
			return nil
		case err == nil:
			return pawl.ErrHeld
		}
		return err
	})
	return ran, err
}

// closedEarly reports whether err says only that Close timed out on a slow store.
func (s *stage) closedEarly(err error) bool {
	return !s.virtual && (polltest.Unanswered(err) || strings.Contains(err.Error(), "did not confirm every release"))
}
