package sentinel

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/hosts"
	"github.com/pawlock/pawl/redis/internal/inflight"
	"github.com/pawlock/pawl/storeurl"
)

// A Follower moves a Sentinel client to the new master if the client's sentinel has missed a
// failover.
//
// A client library listens to one sentinel. If that one is cut off together with the master, it
// keeps naming the master, which answers NOREPLICAS. After that error, or a grant that [evidence]
// rejects, the Follower asks all listed sentinels. If they name a successor, it closes the
// connections to the old master, and sends the library's next dials to the successor.
type Follower struct {
	Listening Listening

	url      *storeurl.URL
	listed   *hosts.Listed
	conns    sync.Map // the open *masterConn values, as keys
	replaced sync.Map // the addresses of masters that had a successor at the last vote, as keys

	responders responders
}

// NewFollower returns a Follower for listed, the sentinels of u. Give the client library
// [Follower.Dial], and pass the result to [Follower.Wrap].
func NewFollower(u *storeurl.URL, listed *hosts.Listed) *Follower {
	return &Follower{url: u, listed: listed}
}

// Dial is like [hosts.Listed.Dial], but connects to the successor of a master that has been replaced.
func (f *Follower) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	epoch := unknownEpoch
	if _, replaced := f.replaced.Load(address); replaced {
		v := f.askVotes(ctx) // an earlier vote won't do, because the server may be the master again
		if next, found := v.successor(address, unknownEpoch); found {
			address, epoch = next, v[next].epoch
		} else if ctx.Err() == nil { // a vote that was cut short proves nothing
			f.replaced.Delete(address)
		}
	}

	c, err := f.listed.Dial(ctx, network, address)
	if err != nil {
		return c, err
	}
	if isSentinel := slices.Contains(f.listed.Addrs(), address); isSentinel {
		return c, nil
	}

	m := &masterConn{Conn: c, follower: f, address: address, epoch: epoch}
	f.conns.Store(m, nil)
	if socket, ok := c.(syscall.Conn); ok { // go-redis uses it to check an idle connection
		return struct {
			*masterConn
			syscall.Conn
		}{m, socket}, nil
	}
	return m, nil
}

// leaveReplaced closes the connections to masters that have a successor, and reports whether there
// were any. Calls must not overlap.
func (f *Follower) leaveReplaced(v votes) (left bool) {
	for key := range f.conns.Range {
		c := key.(*masterConn)
		if s, named := v[c.address]; named {
			c.epoch = s.epoch
		}
		if _, found := v.successor(c.address, c.epoch); found {
			f.replaced.Store(c.address, nil)
			c.left.Store(true)
			c.Close()
			left = true
		}
	}
	return left
}

// Wrap returns a node that looks for a new master when requests fail, if there is a second sentinel to
// ask. Close the result in place of client, which is the client of node.
func (f *Follower) Wrap(node redis.Node, client io.Closer) (redis.Node, io.Closer) {
	if len(f.listed.Addrs()) < 2 {
		return node, client
	}
	n := &followingNode{Node: node, client: client, follower: f}
	n.closed, n.close = context.WithCancel(context.Background())
	return n, n
}

type followingNode struct {
	redis.Node
	client   io.Closer
	follower *Follower
	voting   inflight.Call // a vote, and the pause after it
	closed   context.Context
	close    context.CancelFunc
}

const votePause = time.Second

// EvalSHA implements redis.Node.
func (n *followingNode) EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error) {
	v, err := n.Node.EvalSHA(ctx, sha, keys, args...)
	if n.movedAfter(ctx, err) {
		return n.Node.EvalSHA(ctx, sha, keys, args...)
	}
	return v, err
}

// Eval implements redis.Node.
func (n *followingNode) Eval(ctx context.Context, script string, keys []string, args ...any) (any, error) {
	v, err := n.Node.Eval(ctx, script, keys, args...)
	if n.movedAfter(ctx, err) {
		return n.Node.Eval(ctx, script, keys, args...)
	}
	return v, err
}

// movedAfter starts a vote if err, the result of a request, suggests a missed failover. It reports
// whether the client has left its master, and the request can be sent again.
func (n *followingNode) movedAfter(ctx context.Context, err error) bool {
	rejected := failure.Code(err) == "NOREPLICAS" // this proves that nothing was written
	listeningWantsVote := n.follower.Listening.noteResult(ctx, err)
	if !rejected && !listeningWantsVote {
		return false
	}
	return n.vote(ctx, rejected)
}

// vote asks the sentinels for their master. If rejected is set, the master has responded but may not
// grant, and vote reports whether the client has left it.
func (n *followingNode) vote(ctx context.Context, rejected bool) bool {
	if !n.voting.Begin() {
		return false // a vote is running, or has just ended
	}

	left := make(chan bool, 1)
	go func() {
		defer n.voting.End()
		v := n.follower.askVotes(n.closed)
		left <- rejected && n.follower.leaveReplaced(v)
		n.follower.Listening.leaveAbandoned(v)
		workers.Sleep(n.closed, votePause)
	}()
	if !rejected {
		return false // the request's outcome may be unknown, so it must not be sent again
	}

	// Wait briefly for the vote, so that a process with only one attempt succeeds too.
	wait := hosts.HeadStart
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/8) // leave a renewal most of its time
	}
	select {
	case moved := <-left:
		return moved
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return false
}

// Close implements io.Closer.
func (n *followingNode) Close() error {
	n.close()
	return n.client.Close()
}
