package etcd

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/pawlock/pawl/driver"
)

// A client from clientv3.NewCtxClient, or from an embedded server's v3client.New, has no gRPC
// connection. It can read and write keys, but only the gRPC API lets us choose the ID of a lease. Calls
// that need only keys work on such a client, and the others return errNoConnection.

var errNoConnection = fmt.Errorf("%w: the etcd client has no gRPC connection: create it with clientv3.New, even for an embedded server", driver.ErrUnsupported)

// requireConnection returns errNoConnection if the client has no gRPC connection.
func (b *backend) requireConnection() error {
	if b.client.ActiveConnection() == nil {
		return errNoConnection
	}
	return nil
}

// A missingConn fails every request with errNoConnection.
type missingConn struct{}

// Invoke implements grpc.ClientConnInterface.
func (missingConn) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return errNoConnection
}

// NewStream implements grpc.ClientConnInterface.
func (missingConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errNoConnection
}
