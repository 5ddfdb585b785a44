package retry

import (
	"context"
	"errors"

	"github.com/pawlock/pawl/driver"
)

// MayRepeatRevoke reports whether a Revoke of holder can safely be sent again after err. pawl never
// reuses a holder ID. Another program may store the same value for each of its holders: if the first
// copy has removed one, a second copy would remove the next.
func MayRepeatRevoke(holder string, err error) bool {
	_, unique := driver.ParseID(holder)
	return unique || errors.Is(err, driver.ErrRefused)
}

// RevokeIfDisconnected is [ChangeIfDisconnected] for b.Revoke, limited by [MayRepeatRevoke].
func RevokeIfDisconnected(ctx context.Context, b driver.Backend, key, holder string, n driver.Notice) error {
	revoke := func() (struct{}, error) { return struct{}{}, b.Revoke(ctx, key, holder, n) }
	_, err := repeatIf(ctx, revoke, func(err error) bool { return Disconnected(err) && MayRepeatRevoke(holder, err) })
	return err
}
