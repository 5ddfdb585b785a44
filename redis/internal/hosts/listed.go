// Package hosts connects to the servers that a Redis URL lists, and gets past those that are frozen.
package hosts

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/storeurl"
)

// SentinelScheme is the scheme of a URL whose hosts are sentinels.
const SentinelScheme = "redis+sentinel"

// Listed holds the sentinels or cluster nodes that a URL lists. Any of them can direct a client to
// the right master, so a frozen one must not block the client.
type Listed struct {
	addrs     []string
	sentinels bool
	dial      func(ctx context.Context, network, address string) (net.Conn, error)

	mu      sync.Mutex
	givenUp map[string]time.Time // when a request to each address was last abandoned; guarded by mu
}

// NewListed returns a Listed for the servers that u names. See [Dialer] for config and timeout.
func NewListed(u *storeurl.URL, config *tls.Config, timeout time.Duration) *Listed {
	l := &Listed{sentinels: u.Kind().Name == SentinelScheme, dial: Dialer(u, config, timeout), givenUp: make(map[string]time.Time)}
	if l.dial == nil {
		l.dial = (&net.Dialer{Timeout: timeout}).DialContext
	}
	for _, h := range u.Hosts {
		l.addrs = append(l.addrs, h.Addr())
	}
	return l
}

// Addrs returns the addresses in the URL. The caller must not change them.
func (l *Listed) Addrs() []string { return l.addrs }

// DialUnwatched connects to address. Unlike [Listed.Dial], it never gives up in favour of another host.
func (l *Listed) DialUnwatched(ctx context.Context, address string) (net.Conn, error) {
	return l.dial(ctx, "tcp", address)
}

// Dial connects to a server that the URL lists, or to one whose address a sentinel or a cluster
// node has announced.
func (l *Listed) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	listed := slices.Contains(l.addrs, address)
	if listed && l.sentinels {
		return l.dialSentinel(ctx, network, address)
	}
	c, err := l.dial(ctx, network, address)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" && !listed {
		return nil, failure.Advise(l.announced(address), err)
	}
	return c, err
}

func (l *Listed) announced(address string) string {
	if l.sentinels {
		return fmt.Sprintf("Sentinel announces %s, which can't be reached from here: if that server is up, "+
			"give sentinel monitor and replica-announce-ip an address that clients can reach", address)
	}
	return fmt.Sprintf("the cluster announces %s, which can't be reached from here: if that server is up, "+
		"give cluster-announce-ip and cluster-announce-port an address that clients can reach", address)
}

// dialSentinel connects to a sentinel. The connection is closed if a request on it hangs while some
// sentinel responds on a new connection. Otherwise one frozen sentinel would block the client:
// go-redis waits for all sentinels to reply, and rueidis asks them one at a time.
func (l *Listed) dialSentinel(ctx context.Context, network, address string) (net.Conn, error) {
	dialing, skip := context.WithCancelCause(ctx)
	defer skip(nil)
	defer l.watch(address, skip)()
	c, err := l.dial(dialing, network, address)
	if err != nil && dialing.Err() != nil && ctx.Err() == nil {
		return nil, context.Cause(dialing)
	}
	if err != nil {
		return nil, err
	}
	return &watchedConn{Conn: c, listed: l, address: address}, nil
}

// watch runs [Listed.AwaitOther] in the background, and passes its error to the callback skip if
// the request to address should be abandoned. Call the returned function to stop watching.
func (l *Listed) watch(address string, skip func(error)) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		if err := l.AwaitOther(ctx, address); err != nil {
			skip(err)
		}
	}()
	return stop
}

// A watchedConn runs [Listed.AwaitOther] from each write until the next reply, and closes itself if
// that returns an error.
type watchedConn struct {
	net.Conn
	listed  *Listed
	address string

	mu   sync.Mutex
	stop func() // guarded by mu: stops watching the request that is waiting for its reply; nil if there is none
}

// Write implements net.Conn.
func (c *watchedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.stop == nil {
		c.stop = c.listed.watch(c.address, func(error) { c.Conn.Close() })
	}
	c.mu.Unlock()
	n, err := c.Conn.Write(p)
	if err != nil {
		c.unwatch()
	}
	return n, err
}

// Read implements net.Conn.
func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.unwatch()
	}
	return n, err
}

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	defer c.unwatch()
	return c.Conn.Close()
}

func (c *watchedConn) unwatch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stop != nil {
		c.stop()
		c.stop = nil
	}
}

// HeadStart is how long a request may go without a reply before the other servers are pinged.
const HeadStart = 250 * time.Millisecond

// AwaitOther returns an error when a pending request to address should be abandoned. After
// HeadStart, it pings the listed servers on new connections. Once one replies, the request gets
// about as much extra time as that ping took. Cancel ctx when the request gets its reply, and
// AwaitOther returns nil.
func (l *Listed) AwaitOther(ctx context.Context, address string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	workers.Sleep(ctx, HeadStart)
	if ctx.Err() != nil {
		return nil
	}
	began, answered := time.Now(), make(chan string, len(l.addrs))
	for _, other := range l.alternatives(address) {
		go func() {
			if l.answers(ctx, other) {
				answered <- other
			}
		}()
	}
	select {
	case other := <-answered:
		workers.Sleep(ctx, time.Since(began)+HeadStart/10)
		if ctx.Err() == nil {
			l.giveUp(address)
			return &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%s does not respond, although %s responds on a new connection", address, other)}
		}
	case <-ctx.Done():
	}
	return nil
}

// givenUpTime is how long [Listed.alternatives] omits a cluster node after a request to that node
// was abandoned.
const givenUpTime = 10 * time.Second

// alternatives returns the servers to ping in order to decide whether to abandon a request to
// address.
//
// go-redis asks each cluster node only once, and that request includes authentication. If
// authentication is slow, every node is slower than a ping, and all would be abandoned. Omitting
// the nodes that were already abandoned gives the last node its full timeout.
func (l *Listed) alternatives(address string) []string {
	if l.sentinels {
		return l.addrs
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.addrs), func(other string) bool {
		return other == address || time.Since(l.givenUp[other]) < givenUpTime
	})
}

func (l *Listed) giveUp(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Contains(l.addrs, address) {
		l.givenUp[address] = time.Now()
	}
}

// answers reports whether the server at address replies to PING, even with an authentication error.
func (l *Listed) answers(ctx context.Context, address string) bool {
	c, err := l.dial(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write([]byte("*1\r\n$4\r\nPING\r\n")); err != nil {
		return false
	}
	n, _ := c.Read(make([]byte, 128))
	return n > 0
}
