package sentinel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/redis/internal/failure"
)

// Listening tracks a client library that learns of a failover only by listening to one sentinel, as
// rueidis does. If that sentinel becomes unreachable, the library keeps dialling the old master.
// Closing its sentinel connections makes it ask the others.
//
// A silent sentinel alone does not justify that. The library trusts the next sentinel that responds,
// so a stale one could take it away from a healthy master. The connections are closed only after
// READONLY or lasting failures, and only if the sentinels have abandoned the master.
//
// The zero value tracks nothing, and never asks for a vote.
type Listening struct {
	master       atomic.Pointer[string]    // the address of the server that the library dialled last
	sentinels    sync.Map                  // the open *listeningConn values, as keys
	lastHeardAt  atomic.Pointer[time.Time] // when a sentinel last accepted one of them, or sent data on it
	failingSince atomic.Pointer[time.Time] // when a request first failed since the master's last response, or nil
	demotedAt    atomic.Pointer[time.Time] // when a request last got READONLY, or nil
	lookup       atomic.Pointer[lookup]    // the last one, or nil
}

// A lookup is the library's search for the master after its sentinel connections were closed.
type lookup struct {
	began     time.Time
	oldMaster string
	votes     votes
}

// lookupTime is how long a vote limits the servers that the library may dial. It is short because
// the limit also delays a second failover.
const lookupTime = 10 * time.Second

// minOutage is how long requests must fail before a vote. A caller's short timeout is no outage, and
// a healthy sentinel announces a planned failover about a second after the others know of it.
const minOutage = 5 * time.Second

// demotionTime is how long READONLY counts as an outage. It outlasts the vote that the error starts.
const demotionTime = 5 * time.Second

// minSentinelSilence protects a lookup of the master that is in progress. rueidis first subscribes
// to a sentinel, and then connects to the master. If its subscription is closed between the two
// steps, it never subscribes again, and misses all later failovers.
const minSentinelSilence = 10 * time.Second

// NoteMaster records that the library is about to dial its master at address. After an error,
// the dial must fail, so that the library asks its next sentinel.
func (l *Listening) NoteMaster(address string) error {
	if last := l.lookup.Load(); last != nil && time.Since(last.began) < lookupTime {
		// The lookup may have reached a sentinel that had no vote, and that is stale.
		if address != last.oldMaster && last.votes[address].sentinels == 0 {
			return &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("a sentinel names the master %s, but most name another", address)}
		}
	}
	l.master.Store(&address)
	return nil
}

// NoteSentinel records a connection to a sentinel. The library must use the result instead of c.
func (l *Listening) NoteSentinel(c net.Conn) net.Conn {
	tracked := &listeningConn{c, l}
	l.lastHeardAt.Store(new(time.Now()))
	l.sentinels.Store(tracked, nil)
	return tracked
}

// noteResult records err, the result of a request, and reports whether the library may have missed a
// failover.
func (l *Listening) noteResult(ctx context.Context, err error) (wantsVote bool) {
	switch {
	case l.master.Load() == nil, // this library is not tracked
		errors.Is(ctx.Err(), context.Canceled): // the caller has given up, which says nothing about the master
		return false
	case failure.ReadOnly(err):
		l.demotedAt.Store(new(time.Now()))
	case err == nil, failure.Code(err) != "": // the master has responded
		l.failingSince.Store(nil)
		return false
	}

	l.failingSince.CompareAndSwap(nil, new(time.Now()))
	return l.inOutage()
}

// inOutage reports whether the master is demoted or unresponsive.
func (l *Listening) inOutage() bool {
	// A later success does not disprove a demotion: a replica runs any script that happens not to
	// write, such as a try of a held key.
	if at := l.demotedAt.Load(); at != nil && time.Since(*at) < demotionTime {
		return true
	}
	since := l.failingSince.Load()
	return since != nil && time.Since(*since) >= minOutage
}

// leaveAbandoned closes the sentinel connections if v shows that the library has missed a failover.
func (l *Listening) leaveAbandoned(v votes) {
	master := l.master.Load()
	switch {
	case master == nil, // this library is not tracked
		!l.inOutage(), // the master works again
		!v.abandoned(*master):
		return
	}

	var open []net.Conn // collected first, because the library dials again after the first Close
	for c := range l.sentinels.Range {
		open = append(open, c.(net.Conn))
	}
	switch {
	case len(open) == 0,
		time.Since(*l.lastHeardAt.Load()) < minSentinelSilence: // a lookup of the master may be in progress
		return
	}

	l.lookup.Store(&lookup{time.Now(), *master, v})
	for _, c := range open {
		c.Close()
	}
}

type listeningConn struct {
	net.Conn
	listening *Listening
}

// Read implements net.Conn.
func (c *listeningConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.listening.lastHeardAt.Store(new(time.Now()))
	}
	return n, err
}

// Close implements net.Conn.
func (c *listeningConn) Close() error {
	c.listening.sentinels.Delete(c)
	return c.Conn.Close()
}
