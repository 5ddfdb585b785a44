package etcd

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestAnOutageLeavesNoWithdrawals(t *testing.T) {
	t.Parallel()
	proxy := testserver.StartProxy(t, testserver.SharedEtcd(t, false).Addr)
	var down atomic.Bool
	client := dial(t, proxy.Addr, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		if down.Load() {
			return nil, errors.New("connection refused")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}))
	b := New(client, nil).(*backend)
	b.hedgeDelay = func(ctx context.Context, n int) time.Duration {
		if down.Load() {
			return 10 * time.Millisecond // a request looks for a failed dial after this delay
		}
		return never(ctx, n)
	}

	conn := client.ActiveConnection()
	reach := func(state connectivity.State) {
		polltest.Until(t, "the connection state "+state.String(), func() bool {
			conn.ResetConnectBackoff()
			conn.Connect()
			return conn.GetState() == state
		})
	}
	begin := func() {
		down.Store(true)
		proxy.Cut()
		reach(connectivity.TransientFailure)
	}
	end := func() {
		down.Store(false)
		reach(connectivity.Ready)
	}
	storetest.Outage(t, b, begin, end)
}

func TestAnAcquireIsRefusedIfTheFirstLoginGetsNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u, err := storeurl.Parse("etcd://app:secret@127.0.0.1", Opener())
		if err != nil {
			t.Fatal(err)
		}
		u.Dial = func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("connection refused")
		}
		b, err := openURL(u)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		_, err = b.Acquire(t.Context(), driver.Claim{Key: "k", ID: "id", Weight: 1, Capacity: 1, TTL: time.Minute})
		if !errors.Is(err, driver.ErrRefused) || driver.Final(err) {
			t.Errorf("got %v, want a refusal that may pass", err)
		}
		if !errors.Is(err, retry.ErrNotSent) {
			t.Errorf("got %v, want ErrNotSent", err)
		}
	})
}

var errUnreachable = &dialError{errors.New("connection refused")}

// failRequests makes every request fail with err.
func (r *rig) failRequests(err error) {
	r.must(r.checkVersion(r.t.Context())) // its failure would be a refusal anyway
	r.intercept(func(context.Context, any, any, func() error) error { return err })
}

// conflictThenOutage lets the next write arrive twice, so that it reports a conflict. The request
// after it finds etcd unreachable.
func (r *rig) conflictThenOutage() {
	var down atomic.Bool
	r.intercept(func(_ context.Context, req, _ any, send func() error) error {
		switch {
		case down.Swap(false):
			return errUnreachable
		case !writes(req):
			return send()
		}
		down.Store(true)
		return sendTwice(send)
	})
}

func (r *rig) wantUnknownOutcome(c driver.Claim) {
	r.t.Helper()
	_, err := r.Acquire(r.t.Context(), c)
	if err == nil || errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrHeld) {
		r.t.Errorf("got %v, want an unknown outcome", err)
	}
}

func TestAnAcquireThatWroteNothingIsRefused(t *testing.T) {
	cases(t, map[string]func(r, o *rig){
		"a try whose read fails": func(r, _ *rig) {
			r.failRequests(errBroken)
			r.wantRefusal(r.try("k"))
		},
		"a waiter and its retry": func(r, _ *rig) {
			c := r.claim("k")
			r.failRequests(errUnreachable)
			r.wantRefusal(c)
			r.wantRefusal(c)
		},
		"a waiter in a group and its retry": func(r, _ *rig) {
			c := r.claim("k")
			r.mirroredAfterRead("k")
			r.failRequests(errUnreachable)
			r.wantRefusal(c)
			r.wantRefusal(c)
		},
	})
}

// The CLI takes etcd's own refusal for a sign of life, and then waits for a whole TTL.
func TestAFailedReadIsMarkedAsNotSentUnlessEtcdRefusedIt(t *testing.T) {
	readFails := func(failure error, want bool) func(r, _ *rig) {
		return func(r, _ *rig) {
			r.failRequests(failure)
			_, err := r.Acquire(r.t.Context(), r.try("k"))
			if !errors.Is(err, driver.ErrRefused) || errors.Is(err, retry.ErrNotSent) != want {
				r.t.Errorf("got %v, want a refusal that matches ErrNotSent: %v", err, want)
			}
		}
	}
	cases(t, map[string]func(r, o *rig){
		"a closed connection": readFails(status.Error(codes.Unavailable, "error reading from server: EOF"), true),
		"no leader":           readFails(rpctypes.ErrGRPCNoLeader, true),
		"a new leader":        readFails(rpctypes.ErrGRPCLeaderChanged, true),
		"a busy server":       readFails(rpctypes.ErrGRPCRequestTooManyRequests, false),
	})
}

// This refusal lets a command that starts during a restart of etcd wait for a TTL, and not only for 6 s.
func TestAFailedVersionCheckIsNotMarkedAsNotSent(t *testing.T) {
	cases(t, map[string]func(r, o *rig){
		"a closed port": func(r, _ *rig) {
			closedPort := &dialError{status.Error(codes.Unavailable, "connection refused")}
			r.intercept(func(context.Context, any, any, func() error) error { return closedPort })
			_, err := r.Acquire(r.t.Context(), r.try("k"))
			if !errors.Is(err, driver.ErrRefused) || errors.Is(err, retry.ErrNotSent) {
				r.t.Errorf("got %v, want a refusal that does not match ErrNotSent", err)
			}
		},
	})
}

// The CLI reports a timeout in its own words.
func TestADeadlineThatTheServerSeesFirstIsATimeout(t *testing.T) {
	timesOut := func(code codes.Code) func(r, _ *rig) {
		return func(r, _ *rig) {
			r.failRequests(status.Error(code, "context deadline exceeded"))
			if _, err := r.Acquire(r.t.Context(), r.try("k")); !errors.Is(err, context.DeadlineExceeded) {
				r.t.Errorf("got %v, want context.DeadlineExceeded", err)
			}
		}
	}
	cases(t, map[string]func(r, o *rig){
		"with its code":      timesOut(codes.DeadlineExceeded),
		"with only its text": timesOut(codes.Unknown),
	})
}

// mirroredAfterRead gives key a mirror that has read the queue, so failing requests don't end it.
func (r *rig) mirroredAfterRead(key string) { r.mirrored(key).reach(r.t.Context(), 1) }

func TestAnAcquireThatMayHaveWrittenIsNotRefused(t *testing.T) {
	cases(t, map[string]func(r, o *rig){
		"the response for its lease is lost": func(r, _ *rig) {
			r.failRequests(errBroken)
			r.wantUnknownOutcome(r.claim("k"))
		},
		"it has joined a group": func(r, _ *rig) {
			r.mirroredAfterRead("k")
			r.conflictThenOutage()
			r.wantUnknownOutcome(r.claim("k"))
		},
		"a waiter has changed its label": func(r, o *rig) {
			o.take(o.claim("k"))
			c := r.refuse(r.claim("k"), 1)
			c.Label = "changed"
			r.conflictThenOutage()
			r.wantUnknownOutcome(c)
		},
		"a waiter in a group has changed its label": func(r, o *rig) {
			o.take(o.claim("k"))
			o.refuse(o.claim("k"), 1)
			c := r.refuse(r.claim("k"), 2)
			c.Label = "changed"
			r.mirroredAfterRead("k")
			r.conflictThenOutage()
			r.wantUnknownOutcome(c)
		},
		"its put seems to have failed, and it asks for another lease": func(r, _ *rig) {
			var put atomic.Bool
			r.intercept(func(_ context.Context, req, _ any, send func() error) error {
				_, asksForLease := req.(*pb.LeaseGrantRequest)
				switch {
				case asksForLease && put.Load():
					return errUnreachable
				case writes(req):
					put.Store(true)
					return rpctypes.ErrGRPCLeaseNotFound
				}
				return send()
			})
			r.wantUnknownOutcome(r.try("k"))
		},
	})
}
