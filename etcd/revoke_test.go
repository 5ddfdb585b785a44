package etcd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
)

// dialWith returns a client with options for its connections, which ends with the test.
func dialWith(t *testing.T, addr string, o ...grpc.DialOption) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, DialOptions: o, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// held returns a backend with that client, and a claim that holds.
func held(t *testing.T, client *clientv3.Client) (*backend, driver.Claim) {
	t.Helper()
	b, c := New(client, nil).(*backend), driver.Claim{Key: "k", ID: driver.NewIdentity("t").Next(), Weight: 1, Capacity: 1, TTL: 20 * time.Second}
	var err error
	if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return b, c
}

// Three operators force the same holder in the same microsecond with the same words:
// one has done it, the others are told that it has gone.
func TestForcingTwiceIsToldApart(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	b, c := held(t, dialWith(t, server.Addr))
	outcomes := make(chan error, 3)
	for range cap(outcomes) {
		go func() {
			r := revocation{backend: b, key: c.Key, notice: notice{ID: c.ID, Force: true, By: "ops", At: 1}}
			outcomes <- r.run(t.Context())
		}()
	}
	done := 0
	for range cap(outcomes) {
		if err := <-outcomes; err == nil {
			done++
		} else if !errors.Is(err, driver.ErrLost) {
			t.Errorf("Revoke: got %v, want nil or ErrLost", err)
		}
	}
	if done != 1 {
		t.Errorf("%d forced one holder: got %d successes, want 1", cap(outcomes), done)
	}
}

// The holder is ended, and the answer that would say so is lost: whoever forced it is
// not told that somebody else did.
func TestForcingWithoutAnAnswerIsNoLoss(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	var lose atomic.Bool
	b, c := held(t, dialWith(t, server.Addr, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if txn, ok := req.(*pb.TxnRequest); ok && len(txn.Compare) > 0 && lose.CompareAndSwap(true, false) {
				<-ctx.Done()
				return ctx.Err()
			}
			return err
		})))
	lose.Store(true)
	if err := b.Revoke(t.Context(), c.Key, c.ID, driver.Notice{Force: true, By: "ops"}); err != nil || lose.Load() {
		t.Errorf("Revoke: got %v, want nil; the answer was lost: %v", err, !lose.Load())
	}
}
