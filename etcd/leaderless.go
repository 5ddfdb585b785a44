package etcd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A sender sends one request on a connection.
type sender[T any] = func(context.Context, connection) (T, error)

// triesPerMember is more than one because concurrent requests share the client's rotation among the
// members, so a request may reach the same member twice.
const triesPerMember = 2

// skipLeaderless returns a sender that avoids members without a leader. A member that is cut off from
// its peers would keep a request until it times out. With WithRequireLeader it rejects the request
// without executing it, and the next try goes to the next member.
//
// During an election all members reject it, and retries would only add to their load. The request
// is then sent without WithRequireLeader, so that it waits for the new leader. So are all other
// requests, until one succeeds.
//
// If repeatable is set, the request is also sent again after any other transient error.
func skipLeaderless[T any](b *backend, repeatable bool, send sender[T]) sender[T] {
	if b.requireConnection() != nil {
		return send
	}
	members := len(b.client.Endpoints())
	if members < 2 {
		return send
	}
	return func(ctx context.Context, c connection) (T, error) {
		rotates := c.grpc == b.client.ActiveConnection() // a spare connection has only one member
		once := c
		once.leases = pb.NewLeaseClient(c.grpc) // c.leases would retry each rejection 100 times
		for try := 1; rotates && !b.electing.Load(); try++ {
			v, err := send(clientv3.WithRequireLeader(ctx), once)
			if !errors.Is(err, rpctypes.ErrNoLeader) {
				if repeatable && unavailable(err) {
					break
				}
				return v, err
			}
			if try == triesPerMember*members {
				b.electing.Store(true)
				break
			}
		}
		v, err := send(ctx, c)
		if err == nil {
			b.electing.Store(false)
		}
		return v, err
	}
}

// unavailable reports whether err is one after which the etcd client retries a repeatable request.
func unavailable(err error) bool {
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return e.Code() == codes.Unavailable
	}
	return status.Code(err) == codes.Unavailable
}
