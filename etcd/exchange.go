package etcd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/pawlock/pawl/driver"
)

// errChanged: what a request was based on is not so any more. The line has to be
// read again, also after errSilent, where it may have been changed by ourselves.
var (
	errChanged = errors.New("etcd: the line has changed")
	errSilent  = fmt.Errorf("%w, or a server did not answer", errChanged)
)

// ask makes one exchange. If no answer comes, it tries again while there is time. Each
// time the client takes another member, so one silent member costs only its share of the
// time. The request must do no harm if it is carried out twice.
func ask[T any](ctx context.Context, b *backend, f func(context.Context) (T, error)) (T, error) {
	for n := 0; ; n++ {
		if err := b.closed(); err != nil {
			return *new(T), err
		}
		bounded, cancel := context.WithTimeout(ctx, share(ctx, n))
		v, err := f(bounded)
		silent := err != nil && bounded.Err() != nil
		cancel()
		if !silent {
			return v, wrap(err)
		}
		if why := unreachable(ctx, b); why != nil {
			return v, wrap(why)
		}
		if ctx.Err() != nil {
			return v, err
		}
	}
}

// closed returns an error if the user has closed the client, which would look for a
// connection until the time is over.
func (b *backend) closed() error {
	if err := b.client.Ctx().Err(); err != nil {
		return fmt.Errorf("%w: the client of etcd: %w", driver.ErrClosed, err)
	}
	return nil
}

// unreachable returns why there is no connection to any member, nil if there is
// one, or may be one soon. The client itself waits for a connection until the
// context ends, and then says only that it has ended.
func unreachable(ctx context.Context, b *backend) error {
	conn := b.client.ActiveConnection()
	if conn.GetState() != connectivity.TransientFailure {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 50*time.Millisecond)
	defer cancel()
	// Without the client's options this fails at once, with the reason.
	_, err := pb.NewMaintenanceClient(conn).Status(ctx, new(pb.StatusRequest))
	if err == nil || errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded {
		return nil
	}
	return &dialError{err}
}

// A dialError says why without the words of all the layers that it came through.
type dialError struct{ err error }

func (e *dialError) Unwrap() error { return e.err }

func (e *dialError) Error() string {
	why := status.Convert(e.err).Message()
	for _, layer := range []string{`connection error: desc = "`, "transport: ", "Error while dialing: "} {
		why = strings.TrimPrefix(why, layer)
	}
	return strings.TrimSuffix(why, `"`)
}

// share returns how long to wait for the next answer, after n requests without one. At
// first that is a fifth of the time left of ctx, and then more and more of it.
func share(ctx context.Context, n int) time.Duration {
	wait := time.Second << min(n, 6)
	if d, ok := ctx.Deadline(); ok {
		wait = min(wait, max(time.Until(d)/time.Duration(max(2, 5-n)), 20*time.Millisecond))
	}
	return wait
}

// write makes one transaction. If its conditions are false, the error is errChanged. If
// no answer comes in its share of the time, write sends the transaction again, to the
// next member.
//
// Nothing happens twice. If the lost transaction was carried out after all, its
// conditions are false now, so our retry fails. Then we can't know which of the two
// happened, and the error is errSilent.
func (b *backend) write(ctx context.Context, still []clientv3.Cmp, then ...clientv3.Op) (*clientv3.TxnResponse, error) {
	return b.writeOrRead(ctx, still, then, nil)
}

// writeOrRead is write with other operations for the case that the conditions are false.
// Then it returns their response with the error.
func (b *backend) writeOrRead(ctx context.Context, still []clientv3.Cmp, then, otherwise []clientv3.Op) (*clientv3.TxnResponse, error) {
	changed := errChanged
	for n := 1; ; n++ {
		if err := b.closed(); err != nil {
			return nil, err
		}
		bounded, cancel := context.WithTimeout(ctx, share(ctx, n))
		resp, err := b.client.Txn(bounded).If(still...).Then(then...).Else(otherwise...).Commit()
		silent := err != nil && bounded.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case silent:
			changed = errSilent
		case err != nil && changed == errSilent && ctx.Err() == nil, errors.Is(err, rpctypes.ErrLeaseNotFound):
			return nil, changed
		case err != nil:
			return nil, wrap(err)
		case !resp.Succeeded:
			return resp, changed
		default:
			return resp, nil
		}
	}
}

// query makes a transaction that only reads, at one revision.
func (b *backend) query(ctx context.Context, gets ...clientv3.Op) (*clientv3.TxnResponse, error) {
	return ask(ctx, b, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return b.client.Txn(ctx).Then(gets...).Commit()
	})
}
