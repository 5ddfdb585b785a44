package testserver

import (
	"bytes"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"testing"
	"time"
)

// Peers is the network between the servers of a cluster, with a proxy from each server to each other
// one. Clients connect directly, so they still reach a server that is cut off from its peers.
// The zero value is ready to be passed to the function that starts the cluster.
type Peers struct{ links []peerLink }

type peerLink struct {
	from, to int // indexes of servers
	*Proxy
}

// CutOff stops all traffic between the servers with these indexes and the others, until Heal. No
// connection is closed.
func (p *Peers) CutOff(servers ...int) {
	for _, l := range p.links {
		if slices.Contains(servers, l.from) != slices.Contains(servers, l.to) {
			l.Blackhole()
		}
	}
}

// Heal ends all cuts.
func (p *Peers) Heal() {
	for _, l := range p.links {
		l.Heal()
	}
}

// routes returns the addresses by which the server with the index from reaches each of addrs. If p is
// nil, those are addrs.
func (p *Peers) routes(t testing.TB, from int, addrs []string) []string {
	t.Helper()
	routes := slices.Clone(addrs)
	for to, addr := range addrs {
		if p != nil && to != from {
			l := peerLink{from, to, StartProxy(t, addr)}
			p.links, routes[to] = append(p.links, l), l.Addr
		}
	}
	return routes
}

// etcdFronts returns the addresses that members advertise if they listen on addrs. All members of
// etcd use the same address for a peer. An HTTP proxy at that address therefore finds the sender of a
// Raft message in its header, and forwards the message on that sender's route.
func (p *Peers) etcdFronts(t testing.TB, addrs []string) []string {
	t.Helper()
	if p == nil {
		return addrs
	}
	fronts, routes := freeAddrs(t, len(addrs)), make(map[string][]string)
	for from, front := range fronts {
		routes["http://"+front] = p.routes(t, from, addrs)
	}
	for to, front := range fronts {
		l, err := net.Listen("tcp", front)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: &httputil.ReverseProxy{
			Transport: &http.Transport{DisableKeepAlives: true}, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
			Rewrite: func(r *httputil.ProxyRequest) {
				via, isRaft := routes[r.In.Header.Get("X-PeerURLs")]
				if !isRaft {
					via = addrs
				}
				r.SetURL(&url.URL{Scheme: "http", Host: via[to]})
			},
		}}
		go server.Serve(l)
		t.Cleanup(func() { server.Close() })
	}
	return fronts
}

// quorumRoutes is routes for ZooKeeper's quorum addresses. A follower often dials a new leader before
// it listens. It would repeat a refused dial for 4 s, but a connection that is accepted and closed
// sends it back to the election. The proxies therefore repeat the dial for it.
func (p *Peers) quorumRoutes(t testing.TB, from int, addrs []string) []string {
	t.Helper()
	routes := p.routes(t, from, addrs)
	if p == nil {
		return routes
	}
	for _, l := range p.links {
		if l.Addr == routes[l.to] {
			l.mu.Lock()
			l.redial = 4 * time.Second
			l.mu.Unlock()
		}
	}
	return routes
}

// electionRoutes returns each ZooKeeper server's routes to the election addresses addrs. A server
// announces its own address on such a connection, and the peer may call back there. The proxies
// replace that address with the peer's route, so that the call does not bypass them.
func (p *Peers) electionRoutes(t testing.TB, addrs []string) (routes [][]string) {
	t.Helper()
	for from := range addrs {
		routes = append(routes, p.routes(t, from, addrs))
	}
	if p == nil {
		return routes
	}
	for _, l := range p.links {
		if l.Addr == routes[l.from][l.to] {
			l.mu.Lock()
			l.wrap = func(c net.Conn) net.Conn { return replacingConn{c, addrs[l.from], routes[l.to][l.from]} }
			l.mu.Unlock()
		}
	}
	return routes
}

// A replacingConn replaces a text in what it reads with another of the same length.
type replacingConn struct {
	net.Conn
	text, replacement string
}

// Read implements net.Conn.
func (c replacingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte(c.text), []byte(c.replacement)))
	return n, err
}
