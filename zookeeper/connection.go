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

// A link dials, and reads along what the client keeps to itself: what session
// timeout the servers agreed to, and when they have heard of us. It gives up a
// connection that is silent for so long that a lease would end: the client waits
// for two thirds of the session. That is soon if the server does not even greet a
// session that it had: one that is starting takes connections that it never answers.
type sessionDialer struct {
	tls          *tls.Config
	ca           *opening.CAFile
	connect      func(ctx context.Context, network, address string) (net.Conn, error)
	servers      int           // how many
	session      time.Duration // that was asked for
	silenceLimit func() time.Duration
	watching     func() bool
	timeout      atomic.Int32                  // milliseconds
	failure      atomic.Pointer[error]         // the last one of a dial
	hangUp       atomic.Pointer[string]        // the last server that hung up on a greeting, while it listens and none has answered one
	silences     atomic.Int32                  // connections given up for that since a greeting was answered
	current      atomic.Pointer[monitoredConn] // the last one that a server gave a session
	expiries     atomic.Uint64                 // greetings whose answer was that the session has expired
	heartbeats   heartbeats
	last         net.Conn // the one that was dialled last, by one goroutine

	rejections rejections
	pipeline   pipeline
}

// agreed returns the negotiated session timeout, 0 before there is one.
func (l *sessionDialer) sessionTimeout() time.Duration {
	return time.Duration(l.timeout.Load()) * time.Millisecond
}

func (l *sessionDialer) dial(network, address string, timeout time.Duration) (net.Conn, error) {
	if l.last != nil {
		l.last.Close() // the client forgets it where the session has expired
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
		return nil, err
	}
	l.last = c
	w := &monitoredConn{Conn: c, dialer: l, address: address}
	if l.watching() {
		w.rewatch.done = make(chan struct{})
	}
	w.connectLimit = l.connectTimeout(firstConnectTimeout, l.silenceLimit())
	if l.sessionTimeout() > 0 { // there is a session, and it may keep leases
		w.connectLimit = min(2*time.Second<<min(l.silences.Load(), 10), l.silenceLimit())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.silenceTimer = time.AfterFunc(longest, w.countSilence)
	return w, nil
}

// open connects to a server, with TLS if there is any. The server has limit to agree to TLS.
func (l *sessionDialer) open(ctx context.Context, network, address string, limit time.Duration) (net.Conn, error) {
	c, err := l.connect(ctx, network, address)
	if err != nil || l.tls == nil {
		return c, err
	}
	return l.secure(c, address, limit)
}

// handshake bounds what a server may take to agree to TLS: a busy one needs longer
// for that than to accept a connection.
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

// A wire is a connection on which every request has an answer, in order, and which
// brings events besides.
type monitoredConn struct {
	net.Conn
	dialer  *sessionDialer
	address string
	rewatch rewatch

	// The state of the packet that is being read, by one goroutine at a time.
	connected bool // the first packet has been read
	head      []byte
	rest      int // bytes of it behind the head

	mu           sync.Mutex
	silenceTimer *time.Timer
	connectLimit time.Duration // the patience with the greeting, 0 once that was answered; guarded by mu
	order        order         // of what follows the greeting; guarded by mu
	silence      unanswered    // guarded by mu
	sendTimes    []time.Time   // when what has no answer yet was sent; guarded by mu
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
	if !w.connected && (errors.Is(err, io.EOF) || neterr.Reset(err)) {
		w.dialer.hangUp.Store(&w.address)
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
	w.sendTimes = nil // so the alarm stops
	w.silence.end()
	w.mu.Unlock()
	return w.Conn.Close()
}

// headSize is the part of a packet that tells what it is: its length, and two
// numbers more. None is shorter.
const headSize = 12

// answerHeadSize also has all of the zxid, which only the packets of a server have.
const answerHeadSize = 16

// follow reads along what came.
func (w *monitoredConn) parsePackets(p []byte) {
	for len(p) > 0 {
		if n := min(len(p), answerHeadSize-len(w.head)); n > 0 {
			w.head, p = append(w.head, p[:n]...), p[n:]
			if len(w.head) == answerHeadSize {
				w.rest = int(binary.BigEndian.Uint32(w.head)) + 4 - answerHeadSize
				w.handlePacket()
			}
			continue
		}
		n := min(len(p), w.rest)
		if p, w.rest = p[n:], w.rest-n; w.rest <= 0 {
			w.head, w.connected = w.head[:0], true
		}
	}
}

// came is called for each packet. The first has the protocol's version and the timeout.
// Events have the number -1. The others are answers. Each answer shows that the server
// had the oldest request without one.
func (w *monitoredConn) handlePacket() {
	now := time.Now()
	if w.connected && int32(binary.BigEndian.Uint32(w.head[4:])) == -1 {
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
	w.dialer.silences.Store(0)
	w.dialer.hangUp.Store(nil)
	w.dialer.rejections.forget()
	if ms := int32(binary.BigEndian.Uint32(w.head[8:])); ms > 0 { // 0: the session has expired
		w.dialer.timeout.Store(ms)
		w.dialer.heartbeats.connected(sent)
		w.dialer.current.Store(w)
	} else {
		w.dialer.expiries.Add(1)
	}
}
