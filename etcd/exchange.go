package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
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

// ask makes one exchange. The request must do no harm if it is carried out twice.
func ask[T any](ctx context.Context, b *backend, send func(context.Context) (T, error)) (T, error) {
	v, _, err := exchange(ctx, b, 0, send)
	return v, wrap(err)
}

// exchange sends a request, and returns the first answer. While there is none it sends further
// copies, the first after share(ctx, n). Each goes to another member, so one silent member costs
// only its share of the time. The earlier copies stay open, because all members may be slow.
func exchange[T any](ctx context.Context, b *backend, n int, send func(context.Context) (T, error)) (v T, repeated bool, err error) {
	if err := b.closed(); err != nil {
		return v, false, err
	}
	open, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var copies atomic.Bool
	answer := func(got T, failure error) {
		first.Do(func() { v, err = got, failure })
		cancel()
	}
	timer := time.AfterFunc(b.share(ctx, n), func() {
		copies.Store(true)
		for open.Err() == nil {
			if why := cmp.Or(b.closed(), unreachable(open, b)); why != nil {
				answer(*new(T), why)
				return
			}
			go func() { answer(send(open)) }()
			n++
			pause(open, b.share(ctx, n))
		}
	})
	answer(send(open))
	timer.Stop()
	return v, copies.Load(), err
}

// pause returns after d, or when ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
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
//
// With TLS 1.3 a server rejects our certificate after the handshake. If gRPC writes before it
// reads that, it sees only a broken connection. So then we connect again, to hear the reason.
func unreachable(ctx context.Context, b *backend) error {
	conn := b.client.ActiveConnection()
	why := dialFailure(ctx, conn)
	for i := 0; i < 20 && why != nil && strings.Contains(why.Error(), ": write: ") && ctx.Err() == nil; i++ {
		conn.ResetConnectBackoff()
		pause(ctx, 25*time.Millisecond)
		why = dialFailure(ctx, conn)
	}
	return why
}

func dialFailure(ctx context.Context, conn *grpc.ClientConn) error {
	if conn.GetState() != connectivity.TransientFailure {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	// Without the client's options this fails at once, with the reason.
	_, err := pb.NewMaintenanceClient(conn).Status(ctx, new(pb.StatusRequest))
	if status.Code(err) != codes.Unavailable {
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
	resp, repeated, err := exchange(ctx, b, 1, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return b.client.Txn(ctx).If(still...).Then(then...).Else(otherwise...).Commit()
	})
	changed := errChanged
	if repeated {
		changed = errSilent
	}
	switch {
	case err != nil && repeated && ctx.Err() == nil, errors.Is(err, rpctypes.ErrLeaseNotFound):
		return nil, changed
	case err != nil:
		return nil, wrap(err)
	case !resp.Succeeded:
		return resp, changed
	}
	return resp, nil
}

// query makes a transaction that only reads, at one revision.
func (b *backend) query(ctx context.Context, gets ...clientv3.Op) (*clientv3.TxnResponse, error) {
	return ask(ctx, b, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return b.client.Txn(ctx).Then(gets...).Commit()
	})
}
