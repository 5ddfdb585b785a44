//go:build unix

package lab

import (
	"fmt"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// majorities returns the scenarios in which one of the servers of a Redlock loses its data.
func majorities() []Scenario {
	return []Scenario{
		{
			Name: "redlock-restart", Title: "Redlock: one of three servers restarts without its data, with quarantine=off", Store: "Redis",
			Guarantee: "Exclusion", Predicted: []Anomaly{TwoHolders, LostUpdate},
			play: func(s *stage) { forgets(s, unguarded()) },
		},
		{
			Name: "redlock-restart-quarantine", Title: "Redlock: one of three servers restarts without its data, and waits before granting locks, as by default", Store: "Redis",
			Guarantee: "Exclusion",
			play:      func(s *stage) { forgets(s, &redis.Options{}) },
		},
	}
}

// servers starts three independent Redis servers that use the clocks c. If c is nil, they use the real
// clock.
func (s *stage) servers(c *clocks) []*server {
	var nodes []*server
	for i := range 3 {
		name := fmt.Sprintf("n%d", i+1)
		nodes = append(nodes, s.redisWith(c.env(name), name))
	}
	c.try(nodes[0])
	return nodes
}

// majority adds a pawl client that uses Redlock on nodes. It also returns the client's wire to each
// node.
func (s *stage) majority(name string, nodes []*server, o *redis.Options) (*client, []*wire) {
	var seats []quorum.Node
	var wires []*wire
	for _, n := range nodes {
		rdb := s.connect(n.addr)
		b, err := redis.New(adapter.NewNode(rdb), o)
		s.must("open "+n.name, err)
		s.atEnd(func() { b.Close() })
		w := &wire{Backend: b}
		wires = append(wires, w)
		seats = append(seats, quorum.Node{Name: n.name, Backend: w, Probe: adapter.Probe(rdb)})
	}
	b, err := quorum.New(seats, nil)
	s.must("create a quorum", err)
	s.atEnd(func() { b.Close() })
	return s.client(name, b, long), wires
}

func forgets(s *stage, o *redis.Options) {
	nodes := s.servers(nil)
	a, wires := s.majority("A", nodes, o)
	b, _ := s.majority("B", nodes, o)
	account := s.account(nil)

	wires[2].cut(s)
	a.attempt()
	read := account.read("A", ". It could not reach n3, and did not need to")
	nodes[1].crash()
	nodes[1].begin()
	s.record("n2", Note, "dies, and restarts without its data")
	if !o.NoQuarantine {
		a.awaitLoss() // only n1 still has A's lock, which is not a majority
		s.record("A", Note, "finds n2 without its lock, reports that, and stops")
		b.attempt(pawl.ErrHeld, driver.ErrRefused)
		_ = a.lease.Release(s.ctx) // it only repeats the loss
		b.attempt()
		b.work(account, 5)
		return
	}
	b.attempt()
	b.work(account, 5)
	account.write("A", a.lease.Token(), read, 10)
	a.learn()
}
