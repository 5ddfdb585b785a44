// Package sim is a model of what the Redis scripts do at one node of a quorum. Its tests compare
// the model with a real server. Package world runs the real client and quorum on such nodes.
package sim

import (
	"time"

	"github.com/pawlock/pawl/internal/ballot"
)

// A Model simulates one key on one node, so that tests can compare it with a real server.
type Model struct {
	node     *Node
	snapshot Node // the state after a restart
	mutant   Mutant
}

// An Operation is a request to a node, as a client sends it.
type Operation struct {
	Op       ballot.Op // any but Find
	Nonce    string
	TTL      time.Duration
	Value    uint64    // to Renew, Rejoin and Release: what the node has granted
	Floor    uint64    // to Acquire the candidate, to Renew and Rejoin what the counter is raised to
	NotAfter time.Time // to Acquire and Rejoin: the deadline, on the node's clock; zero for none
}

// NewModel returns the model of a node that has been running for a long time. If quarantine is false,
// the node trusts whatever counter it finds, and grants immediately after a restart.
func NewModel(quarantine bool) *Model {
	n := newNode(1)
	n.strict = quarantine
	return &Model{node: n}
}

// The quarantine settings of every node. A quarantine lasts for the longest TTL plus the slack.
const (
	MaxTTL = maxTTL
	Slack  = quarantine - maxTTL
)

// A Mutant is a node with a mistake. The zero value has none.
type Mutant struct {
	RenewRecreates bool // a renewal writes a lock again that is gone
	NoncePerClient bool // a nonce whose hold has ended is granted again
}

// Plant gives the node the mistakes of x.
func (m *Model) Plant(x Mutant) { m.mutant = x }

// Raise raises the counter to floor, whoever holds. Only a mutant asks for that.
func (m *Model) Raise(floor uint64) { m.node.fence.counter = max(m.node.fence.counter, floor) }

// Bootstrap lets a new node grant immediately, without the initial quarantine.
func (m *Model) Bootstrap(now time.Time) { m.node.bootstrap(now.UnixMicro()) }

// Do executes o. The argument now is the time on the node's clock.
func (m *Model) Do(o Operation, now time.Time) Reply {
	at := now.UnixMicro()
	notAfter := int64(0)
	if !o.NotAfter.IsZero() {
		notAfter = o.NotAfter.UnixMicro()
	}
	switch o.Op {
	case ballot.Rejoin:
		return m.node.rejoin(o.Nonce, o.Value, o.Floor, o.TTL, notAfter, at)
	case ballot.Acquire:
		return m.node.acquire(&m.mutant, o.Nonce, o.TTL, o.Floor, notAfter, at)
	case ballot.Confirm, ballot.Renew:
		return m.node.renew(&m.mutant, o.Nonce, o.Value, o.Floor, o.TTL, at)
	default:
		return m.node.release(o.Nonce, o.Value, at)
	}
}

// Holder returns the nonce and the token of the key's holder at the node's time now, and the last
// token that was issued. The nonce is "" if the key is free.
func (m *Model) Holder(now time.Time) (nonce string, value, last uint64) {
	m.node.expire(now.UnixMicro())
	return m.node.lock.nonce, m.node.lock.value, m.node.fence.counter
}

// Flush deletes all of the node's data, like FLUSHALL.
func (m *Model) Flush() { m.node.flush() }

// Snapshot saves the state for Restart. Forget discards the saved state.
func (m *Model) Snapshot() { m.snapshot = *m.node }
func (m *Model) Forget()   { m.snapshot = Node{} }

// Restart restarts the node from its snapshot.
func (m *Model) Restart() { m.node.restart(m.snapshot, m.node.run+1) }

// Ends returns when the current hold expires, or false if the key is free.
func (m *Model) Ends() (time.Time, bool) {
	return time.UnixMicro(m.node.lock.until), m.node.lock.nonce != ""
}

// Turns reports whether the key's hold or the node's quarantine expires between from and to. If so, a
// client can't predict the node's reply, because it does not know the node's time to the microsecond.
func (m *Model) Turns(from, to time.Time) bool {
	in := func(until int64) bool { return until >= from.UnixMicro() && until <= to.UnixMicro() }
	return m.node.lock.nonce != "" && in(m.node.lock.until) || m.node.strict && in(m.node.marker.until)
}
