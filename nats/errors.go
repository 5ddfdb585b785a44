package nats

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/driver"
)

// lacksJetStream reports whether err comes from a server that will never have the bucket. A
// server that still starts, or has lost the others of its cluster, may not answer either.
func (s *store) lacksJetStream(err error) bool {
	enabled, _ := s.nc.ConnectedServerJetStream()
	return errors.Is(err, nats.ErrNoResponders) && s.nc.IsConnected() && !enabled || errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount)
}

func fail(err error) error {
	if errors.Is(err, nats.ErrConnectionClosed) {
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	}
	return fmt.Errorf("the bucket pawl of NATS: %w", err)
}

// guard returns a context that ends if the server forbids a subject with one of the prefixes.
// Call done at the end, to replace the error with that reason.
//
// NATS does not answer a forbidden request. It tells the connection, whose handler of errors
// is the application's, so a request that takes long looks at the connection's last error.
func (s *store) guard(ctx context.Context, prefixes ...string) (_ context.Context, done func(*error)) {
	const every = 50 * time.Millisecond
	old := s.nc.LastError()
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(every, func() {
		for ctx.Err() == nil {
			err := s.nc.LastError()
			names := func(prefix string) bool { return strings.Contains(err.Error(), `"`+prefix) }
			if errors.Is(err, nats.ErrPermissionViolation) && !errors.Is(err, old) && slices.ContainsFunc(prefixes, names) {
				cancel(fmt.Errorf("%w: %w: allow that subject in the user's permissions", fs.ErrPermission, err))
			}
			select {
			case <-ctx.Done():
			case <-time.After(every):
			}
		}
	})
	return ctx, func(err *error) {
		timer.Stop()
		cancel(nil)
		if why := context.Cause(ctx); *err != nil && errors.Is(why, fs.ErrPermission) {
			*err = why
		}
	}
}

// unknown returns err, which came after a write, without a kind that says that nothing was done.
func unknown(err error) error {
	if errors.Is(err, driver.ErrUnsupported) {
		return errors.New(err.Error())
	}
	return err
}
