package zookeeper

import (
	"context"
	"net"
	"time"

	"github.com/pawlock/pawl/internal/zkprobe"
)

const (
	// firstConnectTimeout is how long the first of several servers may take to give a new client a session.
	firstConnectTimeout = 500 * time.Millisecond

	// minSilenceLimit is how long any server may be unresponsive after its connect response.
	minSilenceLimit = time.Second

	// headStart is how much longer an unresponsive connection is kept once the same server has
	// responded to a probe on a new connection.
	headStart = minSilenceLimit / 2

	// silenceStep is the unit in which a monitoredConn counts silence. If this process was paused, the pause
	// counts as one step, because the answer may have come meanwhile.
	silenceStep = 125 * time.Millisecond
)

// silenceLimit is how long a connection may be silent. That is a part of the shortest TTL that is in
// use, so that a new connection comes in time. It is longer if the next connection would be to the
// same address.
func (b *backend) silenceLimit() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	shortest := b.o.SessionTimeout
	for _, o := range b.own {
		// With only one server, ignore very short TTLs. Such a claim would expire before a new connection
		// could help.
		if b.servers > 1 || o.data.TTL > minSilenceLimit*3/2 {
			shortest = min(shortest, o.data.TTL)
		}
	}
	if b.servers == 1 {
		return max(min(shortest/3, b.o.SessionTimeout/6), minSilenceLimit)
	}
	return min(max(shortest/4, minSilenceLimit), 3*time.Second)
}

// connectTimeout returns how long to wait for a server while others are yet to be tried. A frozen server
// takes connections too, and a short command has no time for it. The first server gets short, each
// further one twice as long, and the last one full. So a slow ensemble is still reached.
func (l *sessionDialer) connectTimeout(short, full time.Duration) time.Duration {
	n := int(l.silences.Load())
	if n >= l.servers-1 {
		return full
	}
	return min(short<<min(n, 10), full)
}

// An unanswered is a period in which a request is in flight, and the server sends nothing.
type unanswered struct {
	length    time.Duration
	reached   time.Duration      // how long the silence had lasted when a probe got a response on a new connection; 0 until then
	stopProbe context.CancelFunc // cancels that probe; nil until a probe has started
}

func (u *unanswered) end() {
	if u.stopProbe != nil {
		u.stopProbe()
	}
	*u = unanswered{}
}

// countSilence runs when silenceTimer fires. It closes the connection if the server has been
// unresponsive for too long.
func (w *monitoredConn) countSilence() {
	if w.silentTooLong() {
		w.dialer.silences.Add(1)
		w.Close()
	}
}

func (w *monitoredConn) silentTooLong() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.sendTimes) == 0 {
		return false
	}
	w.silenceTimer.Reset(silenceStep)
	u := &w.silence
	u.length += silenceStep
	switch {
	case w.connectLimit > 0:
		return u.length >= w.connectLimit
	case u.length < minSilenceLimit-headStart:
		return false
	}
	limit := w.dialer.silenceLimit()
	if w.dialer.servers > 1 {
		return u.length >= limit
	}
	// With a single address, reconnecting helps only if the old connection itself is broken, as when a
	// load balancer has dropped its state. If the server is merely paused, it is better to leave the
	// requests on the old connection. A probe on a new connection tells the two cases apart.
	if u.stopProbe == nil && u.length >= limit-headStart {
		var ctx context.Context
		ctx, u.stopProbe = context.WithCancel(context.Background())
		go w.probe(ctx)
	}

	newConnectionWorks := u.reached > 0 && u.length >= u.reached+headStart
	return newConnectionWorks || u.length >= max(w.dialer.session/6, minSilenceLimit)
}

// probe opens new connections to w's address until the server responds, and records when it did. It
// sends the four-letter command "ruok", to which a server responds even if the command is not in its
// whitelist.
func (w *monitoredConn) probe(ctx context.Context) {
	server := zkprobe.Server(func(ctx context.Context) (net.Conn, error) { return w.dialer.open(ctx, "tcp", w.address, handshake) })
	for {
		if text, _ := server.Word(ctx, "ruok"); text != "" {
			break
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(headStart):
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil {
		w.silence.reached = w.silence.length
	}
}
