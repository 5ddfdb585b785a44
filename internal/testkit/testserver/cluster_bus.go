package testserver

import (
	"context"
	"io"
	"net"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// CutOff cuts the bus between a master and all other nodes, and promotes its replica, which it
// returns. The master still answers clients, with CLUSTERDOWN and an outdated slot map. The cluster
// must be Cuttable and Steady.
func (c *Cluster) CutOff(master *Redis) (next *Redis) {
	c.t.Helper()
	next = c.Replica(master)
	c.cut.Store(&cutNode{master.Addr, master.Do("CLUSTER", "MYID").(string)})
	master.Do("CONFIG", "SET", "cluster-node-timeout", 500)
	polltest.UntilNil(c.t, "the master misses its peers", func() error { return master.says("CLUSTER", "INFO", "cluster_state:fail") })
	c.Promote(next, "TAKEOVER")
	return next
}

type cutNode struct{ addr, id string }

// proxyBus returns the port of a proxy for bus, the bus address of the node at addr.
func (c *Cluster) proxyBus(addr, bus string) (port string) {
	c.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	context.AfterFunc(c.t.Context(), func() { l.Close() })
	go func() {
		for {
			peer, err := l.Accept()
			if err != nil {
				return
			}
			go c.relayBus(peer, addr, bus)
		}
	}()
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return port
}

// relayBus relays one link until either of its nodes is cut off. All nodes have the same IP
// address, so the peer is recognised by its ID, which is in bytes 40 to 80 of a message.
func (c *Cluster) relayBus(peer net.Conn, addr, bus string) {
	defer peer.Close()
	node, err := net.Dial("tcp", bus)
	if err != nil {
		return
	}
	defer node.Close()
	go func() { _, _ = io.Copy(peer, node) }()
	buffer := make([]byte, 4096)
	n, err := io.ReadFull(peer, buffer[:80])
	for sender := string(buffer[40:80]); err == nil; n, err = peer.Read(buffer) {
		if cut := c.cut.Load(); cut != nil && (cut.addr == addr || cut.id == sender) {
			return
		}
		if _, err := node.Write(buffer[:n]); err != nil {
			return
		}
	}
}
