package etcd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// wrap classifies an etcd error. It adds driver.ErrRefused if etcd has certainly done nothing, and
// fs.ErrPermission or driver.ErrUnsupported if a retry would fail in the same way.
func wrap(err error) error {
	is := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	switch {
	case err == nil:
		return nil
	case is(rpctypes.ErrPermissionDenied):
		return fmt.Errorf("%w: %w: grant the user's role readwrite permission on the lock prefix: %w", driver.ErrRefused, fs.ErrPermission, err)
	case is(rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed):
		return fmt.Errorf("%w: %w: check the user and the password: %w", driver.ErrRefused, fs.ErrPermission, err)
	case badCertificate(err):
		return fmt.Errorf("%w: %w: check the certificates: %w", driver.ErrRefused, fs.ErrPermission, err)
	case is(rpctypes.ErrTooManyOps):
		return fmt.Errorf("%w: start etcd with a --max-txn-ops of 3 or more: %w", driver.ErrUnsupported, err)
	case is(rpctypes.ErrRequestTooLarge):
		return fmt.Errorf("%w: %w: use a shorter key, or raise etcd's --max-request-bytes: %w", driver.ErrRefused, driver.ErrUnsupported, err)
	case is(rpctypes.ErrNoSpace):
		return fmt.Errorf("%w: compact and defragment etcd, or raise its --quota-backend-bytes; then run etcdctl alarm disarm: %w", driver.ErrRefused, err)
	case is(rpctypes.ErrTooManyRequests, rpctypes.ErrNotCapable, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision,
		rpctypes.ErrLeaseNotFound, rpctypes.ErrLeaseTTLTooLarge, rpctypes.ErrCorrupt):
		return fmt.Errorf("%w: %w", driver.ErrRefused, err)
	case serverSawDeadline(err) && !is(context.DeadlineExceeded):
		return fmt.Errorf("%w: %w", context.DeadlineExceeded, err)
	case connectionClosed(err):
		return retry.Mark(err, retry.ErrDisconnected)
	}
	return err
}

// serverSawDeadline reports whether the server noticed the request's deadline before the client did.
// A member without a majority may send only the text of that error.
func serverSawDeadline(err error) bool {
	s := status.Convert(err)
	onlyText := s.Code() == codes.Unknown && s.Message() == context.DeadlineExceeded.Error()
	return onlyText || s.Code() == codes.DeadlineExceeded
}

// connectionClosed reports whether the connection ended during a request. gRPC keeps only the text
// of the cause.
func connectionClosed(err error) bool {
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	return status.Code(err) == codes.Unavailable && slices.ContainsFunc([]string{"error reading from server", "transport is closing", "desc = write "}, says)
}

// refused wraps err in driver.ErrRefused, unless err already says that nothing was done.
func refused(err error) error {
	if saysNothingWasDone(err) {
		return err
	}
	return fmt.Errorf("%w: %w", driver.ErrRefused, err)
}

// notSent is like [refused], but the CLI does not take its result for a sign of life.
func notSent(err error) error {
	if saysNothingWasDone(err) {
		return err
	}
	return retry.NotSent(err)
}

func saysNothingWasDone(err error) bool {
	return driver.Final(err) || errors.Is(err, driver.ErrRefused)
}

// badCertificate reports whether the client or the server has rejected the other's certificate. It
// matches the message, because gRPC keeps only the text of such an error. TLS 1.2 reports a missing
// certificate as a handshake failure.
func badCertificate(err error) bool {
	_, why, _ := strings.Cut(err.Error(), "tls: ")
	return strings.Contains(why, "certificate") || strings.HasPrefix(why, "handshake failure")
}

// rejection returns the certificate error if a login timed out because a TLS certificate was rejected. The
// etcd client reports only the timeout, so rejection finds the cause by connecting again without a user
// name and password.
func rejection(c clientv3.Config) error {
	if c.TLS == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.DialTimeout)
	defer cancel()
	c.Username, c.Password, c.DialTimeout = "", "", 0
	client, err := clientv3.New(c)
	if err != nil {
		return err
	}
	defer client.Close()
	if err := New(client, nil).(*backend).checkVersion(ctx); errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}
