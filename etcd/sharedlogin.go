package etcd

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
)

const (
	// A login that is older than loginShareTime is not joined, because its member may be frozen.
	// The time doubles with each login in flight, because the server may be overloaded instead.
	loginShareTime = time.Second
	// A login continues for loginGrace after its caller has given up. Its ticket is kept as long.
	loginGrace = 10 * time.Second
)

// sharedLogins lets concurrent requests share one login. The zero value is ready.
//
// A restart of etcd invalidates all tickets, and etcd's client then logs in once for each pending
// request. Each login costs the server a bcrypt hash. If they queue up, every login times out,
// no ticket ever arrives, and the retries keep the server overloaded.
type sharedLogins struct {
	mu        sync.Mutex
	inFlight  int        // guarded by mu
	newest    *loginCall // in flight; guarded by mu
	abandoned *loginCall // succeeded too late for its caller, and serves the next; guarded by mu
}

type loginFunc func(context.Context) (*pb.AuthenticateResponse, error)

type loginCall struct {
	password string
	until    time.Time // when it stops being shared; guarded by sharedLogins.mu
	done     chan struct{}
	ticket   *pb.AuthenticateResponse
	err      error
}

func (c *loginCall) serves(password string) bool {
	return c != nil && c.password == password && time.Now().Before(c.until)
}

// ticket returns the result of send, or of another caller's login with the same password.
func (s *sharedLogins) ticket(ctx context.Context, password string, send loginFunc) (*pb.AuthenticateResponse, error) {
	var call *loginCall
	s.mu.Lock()
	switch {
	case s.abandoned.serves(password):
		call, s.abandoned = s.abandoned, nil
		s.mu.Unlock()
		return call.ticket, nil
	case s.newest.serves(password):
		call = s.newest
	default:
		call = &loginCall{password: password, until: time.Now().Add(loginShareTime << min(s.inFlight, 3)), done: make(chan struct{})}
		s.newest = call
		s.inFlight++
		go s.run(ctx, call, send)
	}
	s.mu.Unlock()
	select {
	case <-call.done:
		return call.ticket, call.err
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func (s *sharedLogins) run(caller context.Context, call *loginCall, send loginFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(caller))
	defer cancel()
	defer context.AfterFunc(caller, func() { time.AfterFunc(loginGrace, cancel) })()
	call.ticket, call.err = send(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	if s.newest == call {
		s.newest = nil
	}
	if call.err == nil && caller.Err() != nil {
		s.abandoned, call.until = call, time.Now().Add(loginGrace)
	}
	close(call.done)
}
