package testserver

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/wire"
)

// A Proxy is a TCP proxy between a client and a server that can cut connections, and delay or drop
// data. It stops when the test ends.
type Proxy struct {
	wire.Wire
	Addr string // host:port on the loopback interface

	accepted atomic.Int64

	mu     sync.Mutex
	target string                  // guarded by mu
	wrap   func(net.Conn) net.Conn // if not nil, it is applied to each client; guarded by mu
	redial time.Duration           // how long a client waits for the target to listen; guarded by mu
}

// A Direction selects the traffic that a fault affects: requests or replies.
type Direction = wire.Direction

// The two directions.
const (
	Requests = wire.Requests
	Replies  = wire.Replies
)

// StartProxy starts a proxy for the server at target, host:port.
func StartProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return startProxyOn(t, l, target)
}

func startProxyOn(t testing.TB, l net.Listener, target string) *Proxy {
	p := &Proxy{Addr: l.Addr().String(), target: target}
	var accepting sync.WaitGroup
	accepting.Go(func() { p.accept(t.Context(), l) })
	t.Cleanup(func() {
		l.Close()
		accepting.Wait()
		p.Close()
	})
	return p
}

// Retarget makes the proxy forward new connections to another server.
func (p *Proxy) Retarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
}

// Accepted returns how many connections clients have opened.
func (p *Proxy) Accepted() int64 { return p.accepted.Load() }

func (p *Proxy) accept(ctx context.Context, l net.Listener) {
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		p.accepted.Add(1)
		if !p.Open() {
			client.Close()
			continue
		}
		p.mu.Lock()
		target, giveUp := p.target, time.Now().Add(p.redial)
		if p.wrap != nil {
			client = p.wrap(client)
		}
		p.mu.Unlock()
		server, err := net.Dial("tcp", target)
		for err != nil && ctx.Err() == nil && time.Now().Before(giveUp) {
			time.Sleep(20 * time.Millisecond)
			server, err = net.Dial("tcp", target)
		}
		if err != nil {
			client.Close()
			continue
		}
		p.Join(client, server)
	}
}
