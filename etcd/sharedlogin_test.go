package etcd

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/storeurl"
)

func TestConcurrentRequestsShareALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &logins{url: &storeurl.URL{User: "app", Password: "old"}}
		var sent atomic.Int32
		response := rpctypes.ErrGRPCInvalidAuthToken // to the request before each login
		// login waits a second for a ticket. The server needs latency for one, and numbers them.
		login := func(what string, latency time.Duration, want string) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_ = l.intercept(ctx, "", new(pb.TxnRequest), nil, nil,
				func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error { return response })
			var got pb.AuthenticateResponse
			err := l.intercept(ctx, "", new(pb.AuthenticateRequest), &got, nil,
				func(ctx context.Context, _ string, _, reply any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
					reply.(*pb.AuthenticateResponse).Token = fmt.Sprint(sent.Add(1))
					workers.Sleep(ctx, latency)
					return ctx.Err()
				})
			if got.Token != want || (err == nil) != (want != "") {
				t.Errorf("%s: got the ticket %q and %v, want %q", what, got.Token, err, want)
			}
		}
		var requests sync.WaitGroup
		for range 100 {
			requests.Go(func() { login("a concurrent request", 100*time.Millisecond, "1") })
		}
		requests.Wait()
		login("a later request", 0, "2")

		login("a slow server", 3*time.Second, "")
		time.Sleep(3 * time.Second)
		login("after the slow login", 3*time.Second, "3")

		login("a frozen member", time.Hour, "")
		login("another member", 0, "5")

		requests.Go(func() { login("the old password", 100*time.Millisecond, "6") })
		synctest.Wait()
		l.url.Password = "new"
		login("a new password", 0, "7")
		requests.Wait()
		time.Sleep(loginGrace + time.Second) // the bubble fails if the frozen login is still running

		response = nil
		requests.Go(func() { login("a renewal with a valid ticket", 100*time.Millisecond, "8") })
		synctest.Wait()
		login("its copy", 0, "9")
		requests.Wait()
	})
}
