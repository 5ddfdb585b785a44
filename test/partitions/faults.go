//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// longFault is enough for any store to replace its leader, and for any client to find the new one.
const longFault = 5 * ttl

// A fault is one way in which the network or a host fails.
type fault struct {
	name   string
	length time.Duration // zero for about two TTLs
	scope  scope

	rules  func(v victims) string // for the bridge; nil reboots the leader instead
	served func(v victims) []host // for a long fault, the client hosts that reach a healthy majority
}

func (f fault) String() string { return f.name }

// A scope says which links a fault breaks, and therefore which stores it applies to.
type scope int

const (
	clientLinks scope = iota // the servers still reach each other
	anyLinks
	oneServer // one server out of several
	peerLinks // only those between the servers
)

// victims are the hosts of a run, and those that the seed has chosen for one fault.
type victims struct {
	servers, clients         []host
	leader, follower, client host
	lossPercent              int
}

func faults() []fault {
	allClients := func(v victims) []host { return v.clients }
	otherClients := func(v victims) []host { return without(v.clients, v.client) }
	return []fault{
		{name: "client-from-all", rules: func(v victims) string { return cut([]host{v.client}, v.servers) }},
		{name: "requests-dropped", rules: func(v victims) string { return drop([]host{v.client}, v.servers) }},
		{name: "responses-dropped", rules: func(v victims) string { return drop(v.servers, []host{v.client}) }},
		{name: "black-hole", length: time.Minute, rules: func(v victims) string { return cut(v.clients, v.servers) }},
		{name: "packet-loss", scope: anyLinks, rules: func(v victims) string {
			return fmt.Sprintf("ether type ip numgen random mod 100 < %d drop\n", v.lossPercent)
		}},
		{name: "reboot", scope: anyLinks, length: 4 * time.Second},
		{name: "leader-from-all", scope: oneServer, length: longFault, served: allClients, rules: func(v victims) string {
			return cut([]host{v.leader}, slices.Concat(v.servers, v.clients))
		}},
		{name: "split", scope: oneServer, length: longFault, served: otherClients, rules: func(v victims) string {
			return cut([]host{v.leader, v.client}, slices.Concat(without(v.servers, v.leader), otherClients(v)))
		}},
		{name: "leader-from-peers", scope: peerLinks, length: longFault, served: allClients, rules: func(v victims) string {
			return cut([]host{v.leader}, v.servers)
		}},
		{name: "follower-from-peers", scope: peerLinks, length: longFault, served: allClients, rules: func(v victims) string {
			return cut([]host{v.follower}, v.servers)
		}},
		{name: "leader-from-follower", scope: peerLinks, rules: func(v victims) string { return cut([]host{v.leader}, []host{v.follower}) }},
		{name: "leader-hears-no-peer", scope: peerLinks, rules: func(v victims) string { return drop(v.servers, []host{v.leader}) }},
		{name: "all-from-peers", scope: peerLinks, rules: func(v victims) string { return drop(v.servers, v.servers) }},
	}
}

// plan returns the faults for a run on s: those that were requested, or else all in a random order.
func plan(s store, requested []fault, random *rand.Rand) []fault {
	planned := slices.Clone(requested)
	if len(planned) == 0 || s.control {
		planned = faults()
		random.Shuffle(len(planned), func(i, j int) { planned[i], planned[j] = planned[j], planned[i] })
	}
	return slices.DeleteFunc(planned, func(f fault) bool { return !f.appliesTo(s) })
}

func (f fault) appliesTo(s store) bool {
	switch {
	case s.control:
		return f.name == "split"
	case f.scope == oneServer:
		return s.servers > 1
	case f.scope == peerLinks:
		return s.leads != nil
	}
	return true
}

func without(hosts []host, left host) []host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h host) bool { return h == left })
}
