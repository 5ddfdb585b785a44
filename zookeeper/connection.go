package zookeeper

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/neterr"
	"github.com/pawlock/pawl/internal/opening"
)

// A sessionDialer dials the servers and inspects the traffic, because the zk library exposes neither
// the negotiated session timeout nor its heartbeats.
//
// It also closes a connection that stays unresponsive for long enough to endanger a lease, whereas
// the library would wait for two thirds of the session timeout. The connect request that resumes a
// session may get an even shorter timeout, because a server that is starting accepts connections and
// never responds on them.
type sessionDialer struct {
	tls          *tls.Config
	ca           *opening.CAFile
	connect      func(ctx context.Context, network, address string) (net.Conn, error)
	servers      int           // the number of servers
	session      time.Duration // the requested session timeout
	silenceLimit func() time.Duration
	watching     func() bool
	timeout      atomic.Int32                  // the negotiated session timeout, in milliseconds
	failure      atomic.Pointer[error]         // the error of the last failed dial
	unreachable  atomic.Bool                   // the latest dial has failed
	hangUp       atomic.Pointer[string]        // the last server that hung up instead of responding to a connect request; reset when dialing that server fails, or any server responds
	silences     atomic.Int32                  // how many connections have timed out since the last connect response
	current      atomic.Pointer[monitoredConn] // the latest connection on which a session was established
	expiries     atomic.Uint64                 // how many connect responses have reported an expired session
	heartbeats   heartbeats
	last         net.Conn // the latest connection; used only by the goroutine that dials

	rejections rejections
	pipeline   pipeline
}

// sessionTimeout returns the negotiated session timeout, 0 before there is one.
func (l *sessionDialer) sessionTimeout() time.Duration {
	return time.Duration(l.timeout.Load()) * time.Millisecond
}

func (l *sessionDialer) dial(network, address string, timeout time.Duration) (net.Conn, error) {
	if l.last != nil {
		l.last.Close() // the zk library does not close it if the session has expired
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := l.open(ctx, network, address, l.connectTimeout(2*firstConnectTimeout, handshake))
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			l.silences.Add(1)
		}
		l.failure.Store(&err)
		if server := l.hangUp.Load(); server != nil && *server == address {
			l.hangUp.Store(nil)
		}
		l.rejections.note(address, err)
		l.unreachable.Store(true)
		return nil, err
	}
	l.unreachable.Store(false)

	l.last = c
	w := &monitoredConn{Conn: c, dialer: l, address: address}
	if l.watching() {
		w.rewatch.done = make(chan struct{})
	}
	w.connectLimit = l.connectTimeout(firstConnectTimeout, l.silenceLimit())
	if l.sessionTimeout() > 0 { // this resumes a session, which may hold locks
		w.connectLimit = min(2*time.Second<<min(l.silences.Load(), 10), l.silenceLimit())
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.silenceTimer = time.AfterFunc(maxDuration, w.countSilence)
	return w, nil
}

// open connects to a server, with TLS if it is configured. limit is the timeout of the TLS handshake.
func (l *sessionDialer) open(ctx context.Context, network, address string, limit time.Duration) (net.Conn, error) {
	c, err := l.connect(ctx, network, address)
	if err != nil || l.tls == nil {
		return c, err
	}
	return l.secure(c, address, limit)
}

// handshake is the longest timeout of a TLS handshake. A busy server needs more time for a handshake
// than for accepting a connection.
const handshake = 5 * time.Second

func (l *sessionDialer) secure(c net.Conn, address string, limit time.Duration) (net.Conn, error) {
	config := l.ca.Apply(l.tls)
	if config.ServerName == "" {
		name, _, err := net.SplitHostPort(address)
		if err != nil {
			name = address
		}
		config.ServerName = name
	}

	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	s := tls.Client(c, config)
	if err := s.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, fmt.Errorf("TLS handshake with %s: %w", address, err)
	}
	return s, nil
}

// A monitoredConn is a server connection that matches responses to requests, to record heartbeats and
// detect an unresponsive server. ZooKeeper responds to every request in order, and sends watch events
// in between.
type monitoredConn struct {
	net.Conn
	dialer  *sessionDialer
	address string
	rewatch rewatch

	// These fields track the packet that is being read. They need no lock, because only one goroutine
	// reads at a time.
	connected bool // the first packet, the connect response, has been read
	head      []byte
	rest      int // how many bytes of the packet remain after its header

	mu           sync.Mutex
	silenceTimer *time.Timer
	connectLimit time.Duration // the timeout of the connect request, 0 once the server has responded; guarded by mu
	order        order         // detects out-of-order responses, once the session is established; guarded by mu
	silence      unanswered    // guarded by mu
	sendTimes    []time.Time   // when each request in flight was sent, oldest first; guarded by mu
}

// Write implements net.Conn. Each call is one request.
//
// If the write fails, Write closes the connection but reports success, so that the zk library gets
// the error from Read instead. After a write error, that library delivers the request's result
// twice. The second delivery can block forever, and then the library neither reconnects nor closes.
func (w *monitoredConn) Write(p []byte) (int, error) {
	w.mu.Lock()
	if len(w.sendTimes) == 0 {
		w.silence.end()
		w.silenceTimer.Reset(silenceStep)
	}
	w.sendTimes = append(w.sendTimes, time.Now())
	connected := w.dialer.current.Load() == w
	if connected {
		w.order.sent(p)
	}
	w.mu.Unlock()

	var reads func()
	if connected {
		w.rewatch.sent(p)
		reads = w.dialer.pipeline.take(p)
	}
	if _, err := w.Conn.Write(p); err != nil {
		w.Conn.Close()
	}
	if reads != nil {
		go reads()
	}
	return len(p), nil
}

// Read implements net.Conn.
func (w *monitoredConn) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	if err != nil {
		w.dialer.rejections.note(w.address, err)
	}
	if !w.connected {
		hungUp := errors.Is(err, io.EOF) || neterr.Reset(err)
		if hungUp {
			w.dialer.hangUp.Store(&w.address)
		}
	}

	w.parsePackets(p[:n])
	w.mu.Lock()
	if n > 0 {
		w.connectLimit = 0
		w.silence.end()
	}
	w.mu.Unlock()
	w.rewatch.wait()
	return n, err
}

// Close implements net.Conn.
func (w *monitoredConn) Close() error {
	w.mu.Lock()
	w.sendTimes = nil // with no request in flight, silenceTimer is not restarted
	w.silence.end()
	w.mu.Unlock()
	return w.Conn.Close()
}

// headSize is the size of the header that identifies a packet: its length and two more 32-bit fields.
// No packet is shorter.
const headSize = 12

// answerHeadSize is the header size of a packet from the server: its length, the request ID (xid) and
// the 64-bit zxid.
const answerHeadSize = 16

// parsePackets splits the received bytes p into packets, and calls handlePacket for each complete
// header.
func (w *monitoredConn) parsePackets(p []byte) {
	for len(p) > 0 {
		if n := min(len(p), answerHeadSize-len(w.head)); n > 0 {
			w.head = append(w.head, p[:n]...)
			p = p[n:]
			if len(w.head) == answerHeadSize {
				w.rest = int(binary.BigEndian.Uint32(w.head)) + 4 - answerHeadSize
				w.handlePacket()
			}
			continue
		}

		// Skip the packet's body.
		n := min(len(p), w.rest)
		p = p[n:]
		w.rest -= n
		if w.rest <= 0 {
			w.head = w.head[:0]
			w.connected = true
		}
	}
}

// handlePacket processes the header in w.head. The first packet is the connect response, with the
// protocol version and the session timeout. Watch events have the xid -1. Every other packet is a
// response, which proves that the server has received the oldest request in flight.
func (w *monitoredConn) handlePacket() {
	now := time.Now()
	isWatchEvent := w.connected && int32(binary.BigEndian.Uint32(w.head[4:])) == -1
	if isWatchEvent {
		return
	}

	w.mu.Lock()
	if w.connected && !w.order.answered(w.head) {
		w.dialer.pipeline.disorders.Add(1)
	}
	if len(w.sendTimes) == 0 {
		w.mu.Unlock()
		return
	}
	sent := w.sendTimes[0]
	w.sendTimes = w.sendTimes[1:]
	w.mu.Unlock()

	if w.connected {
		w.dialer.heartbeats.answered(sent, now)
		return
	}

	// This is the connect response.
	w.dialer.silences.Store(0)
	w.dialer.hangUp.Store(nil)
	w.dialer.rejections.forget()
	timeout := int32(binary.BigEndian.Uint32(w.head[8:]))
	if timeout <= 0 { // the session has expired
		w.dialer.expiries.Add(1)
		return
	}

	w.dialer.timeout.Store(timeout)
	w.dialer.heartbeats.connected(sent)
	w.dialer.current.Store(w)
}
