package nats

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/internal/workers"
)

// overdue is how long a request may take before its server is suspected of being cut off.
const overdue = time.Second

// electionTimeout is the longest time for which NATS waits before it replaces a lost leader.
// A check must not wait longer: by default, pawl run can stop its command 12 s after a renewal begins.
const electionTimeout = 9 * time.Second

// A load balancer may lead back to the server that is cut off. After the wait for an election, a lease
// has no time for further checks, so a probe and a move connect again at once, up to these limits.
// The probe's limit is lower, because its logins may burden an election that is still running.
const (
	probeConnects = 3
	moveConnects  = 5
)

// A failover moves a connection away from a server that is cut off from the rest of its cluster.
// Such a server still answers pings, so the NATS client would never leave it.
//
// Timeouts alone don't justify a move, because an election or a slow leader causes them on every
// server, and a reconnect fails all pending requests. The connection moves only if a write succeeds
// through another server, and a later one through its own server does not.
//
// A connection that the caller supplied has a nil *failover, which does nothing.
type failover struct {
	nc     *nats.Conn
	prober prober
	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc

	checking       atomic.Bool               // a check is running, or has just ended
	acknowledged   atomic.Uint64             // counts the successful writes on nc
	worked         atomic.Bool               // nc has worked since the last check began, so the next check is the first of an outage
	conflictsSince atomic.Pointer[time.Time] // the first write conflict since the last successful write
	target         atomic.Pointer[string]    // the URL for the next reconnect
}

// attach sets the connection, which must have f.nextServer as its ReconnectToServer handler.
func (f *failover) attach(nc *nats.Conn) {
	f.nc, f.prober = nc, newProber(nc)
	f.ctx, f.cancel = context.WithCancel(context.Background())
}

// Close cancels a running check.
func (f *failover) Close() error {
	f.cancel()
	return nil
}

// noteWrite takes the result of a write. A leader without a majority never completes the first
// write to a key, and promptly rejects all later ones as conflicts.
func (f *failover) noteWrite(err error) {
	switch {
	case f == nil:
	case err == nil:
		f.acknowledged.Add(1)
		f.worked.Store(true)
		f.conflictsSince.Store(nil)
	case otherVersion(err):
		if since := f.conflictsSince.Load(); since == nil {
			f.conflictsSince.Store(new(time.Now()))
		} else if time.Since(*since) >= overdue {
			f.suspect()
		}
	}
}

// noteFirstRead lets a client that only reads wait for an election too. Later reads
// don't count, because a leader that is cut off keeps serving reads.
func (f *failover) noteFirstRead() {
	if f != nil {
		f.worked.Store(true)
	}
}

// leaderUnreachable reports whether err may mean that the request did not reach the bucket's leader.
func leaderUnreachable(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrNoResponders) ||
		errors.Is(err, jetstream.ErrNoStreamResponse) || code(err) == clusterUnavailable || code(err) == streamOffline
}

// suspect starts a check in the background, unless one is running or has just ended.
func (f *failover) suspect() {
	if f == nil || f.checking.Swap(true) {
		return
	}
	go func() {
		defer f.checking.Store(false)
		f.check()
		workers.Sleep(f.ctx, overdue)
	}()
}

// probeDenied reports whether err, the connection's last error, forbids a running check's write.
func (f *failover) probeDenied(err error) bool {
	return f != nil && f.checking.Load() && errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), confirmations)
}

// awaitMove gives a running check time to move the connection, and reports whether it has moved.
func (f *failover) awaitMove(ctx context.Context) bool {
	if f == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*overdue)
	defer cancel()
	for before := f.nc.Stats().Reconnects; ctx.Err() == nil; workers.Sleep(ctx, 20*time.Millisecond) {
		if f.nc.Stats().Reconnects != before {
			return true
		}
	}
	return false
}

// check looks for a server that can write, and moves the connection there if its own server can't.
// It tries one server at a time, so that an election does not cause a flood of logins.
func (f *failover) check() {
	if f.nc.ConnectedClusterName() == "" {
		return // the server has no peers, or the client is already reconnecting
	}
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	newOutage := f.worked.Swap(false)
	go func() {
		if canWrite(ctx, f.nc) {
			f.worked.Store(true)
			cancel()
		}
	}()
	// In a burst, that write may wait behind many others, so any successful write ends the check.
	acknowledged, reconnects := f.acknowledged.Load(), f.nc.Stats().Reconnects
	stuck := func() bool {
		return ctx.Err() == nil && f.acknowledged.Load() == acknowledged && f.nc.IsConnected() && f.nc.Stats().Reconnects == reconnects
	}
	// A leader's crash stalls all clients at once. Each probe costs a login, often with bcrypt, and
	// together they can keep the servers from electing a successor. The first check of an outage
	// therefore waits for the election. A new client does not, because its outage may be an old one.
	began, wait, connects := time.Now(), overdue, 1
	awaitsElection := newOutage && leaderGone(ctx, f.nc)
	if awaitsElection {
		wait, connects = electionTimeout, probeConnects
	}
	workers.Sleep(ctx, wait-time.Since(began))
	for _, server := range f.prober.candidates() {
		if !stuck() {
			return
		}
		if !f.prober.canWriteThrough(ctx, server, connects) {
			continue
		}
		// An election may have ended just now, so the connection's own server gets another chance.
		if f.isCutOff(ctx, awaitsElection) && stuck() {
			f.moveTo(ctx, server)
		}
		return
	}
}

// moveTo reconnects to the URL server, and repeats that if it leads back to the same server.
func (f *failover) moveTo(ctx context.Context, server string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cutOff := f.nc.ConnectedServerId()
	for range moveConnects {
		f.target.Store(&server)
		_ = f.nc.ForceReconnect() // fails only if the connection is closed
		for f.nc.IsReconnecting() && ctx.Err() == nil {
			workers.Sleep(ctx, 20*time.Millisecond)
		}
		if ctx.Err() != nil || f.nc.ConnectedServerId() != cutOff {
			return
		}
	}
}

// isCutOff reports whether the connection's server responds, but can't write. After the wait for an
// election, a lease has no time to spare, so the server's report that it has no leader is enough.
func (f *failover) isCutOff(ctx context.Context, afterElection bool) bool {
	if afterElection && leaderGone(ctx, f.nc) {
		return true
	}
	return f.answersOnlyPings(ctx)
}

// leaderGone reports whether nc's server says that nobody takes the bucket's writes. It says so as
// soon as its connection to the leader is closed. While its peers are only silent, it says nothing.
func leaderGone(ctx context.Context, nc *nats.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, overdue)
	defer cancel()
	js, _ := jetstream.New(nc) // fails only for an invalid option
	err := writeConfirmation(ctx, js, jetstream.WithExpectStream(bucket), jetstream.WithRetryAttempts(0))
	return errors.Is(err, jetstream.ErrNoStreamResponse)
}

// answersOnlyPings reports whether the connection's server answers a ping, and then fails to write.
// A server that is frozen or unreachable is left to the NATS client's own ping timeout.
func (f *failover) answersOnlyPings(ctx context.Context) bool {
	roundTrip, err := f.nc.RTT()
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, overdue+2*roundTrip)
	defer cancel()
	return !canWrite(ctx, f.nc)
}

// nextServer sends the first reconnect after a check to the server that could write. The NATS
// client would take the next in its list, which may be unreachable or cut off too.
func (f *failover) nextServer(pool []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	target := cmp.Or(f.target.Swap(nil), new(""))
	if i := slices.IndexFunc(pool, func(s nats.Server) bool { return s.URL.String() == *target }); i >= 0 {
		return &pool[i], 0
	}
	return nil, 0 // the NATS client chooses the server and the delay
}
