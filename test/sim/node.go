package sim

import "time"

// The settings of every node in a simulated quorum. A real node has the same kinds of settings.
const (
	maxTTL     = time.Second
	delta      = time.Second // the maximum skew between node clocks; quarantine >= 2 delta
	quarantine = 2*delta + 500*time.Millisecond
	incJump    = 1 << 20 // the least that a token exceeds a counter from before a restart
	tokenLimit = 1<<53 - 1
)

// A Node models one node of a quorum. It has the state of one key, and its operations are
// deterministic state transitions. Times are in microseconds on the server's wall clock, which may
// jump.
type Node struct {
	run    int // identifies the server process, like Redis's run_id
	lock   lock
	fence  fence
	marker marker
	strict bool // the restart quarantine is enabled
}

// A lock is the node's record of a hold.
type lock struct {
	nonce string // "" if the key is free
	value uint64
	until int64
}

// A fence is the key's token counter. It records the last token that was issued, the run of the server
// that issued it, and the nonce that received it.
type fence struct {
	known   bool
	counter uint64
	run     int
	nonce   string
}

// A marker lets a node detect that it has restarted or lost its data.
type marker struct {
	known bool
	run   int
	until int64 // the node grants nothing before this time
	floor int64 // the node issues no token below this
}

// newNode returns a node that has been running for a long time, and so is not quarantined.
func newNode(run int) *Node {
	return &Node{run: run, marker: marker{known: true, run: run}, strict: true}
}

// A Reply is a node's response to an operation.
type Reply struct {
	Code  Code
	Value uint64 // granted
	Last  uint64 // the last token of the key
	Now   int64  // the node's clock
	Left  int64  // the remaining TTL of the conflicting claim
}

// A Code is the outcome of an operation.
type Code uint8

const (
	Done     Code = iota
	Busy          // another claim holds the key
	NotYours      // the claim does not hold the key
	Late          // the request arrived after its sender's deadline
	Quarantined
	Overflow // the counter has reached its limit
	Died     // any other error of a real server
)

// String returns the code in words.
func (c Code) String() string {
	return [...]string{"done", "busy", "not yours", "late", "quarantined", "overflow", "died"}[c]
}

// restart resets the node to snapshot, and gives it a new run_id.
func (n *Node) restart(snapshot Node, run int) {
	strict := n.strict
	*n = snapshot
	n.run, n.strict = run, strict
}

// bootstrap lets the node grant immediately. The caller must know that the node has never granted
// anything.
func (n *Node) bootstrap(now int64) {
	n.marker = marker{known: true, run: n.run, until: now, floor: max(n.marker.floor, now+2*delta.Microseconds())}
}

// flush deletes all data, without a restart.
func (n *Node) flush() {
	n.lock, n.fence, n.marker = lock{}, fence{}, marker{}
}

// expire removes the lock if its TTL has elapsed.
func (n *Node) expire(now int64) {
	if n.lock.nonce != "" && n.lock.until <= now {
		n.lock = lock{}
	}
}

// acquire makes one attempt to grant the key to nonce. cand is the token that the client proposes.
// notAfter is the client's deadline on this node's clock, or 0 for none.
func (n *Node) acquire(m *Mutant, nonce string, ttl time.Duration, cand uint64, notAfter, now int64) Reply {
	n.expire(now)
	if notAfter > 0 && now > notAfter {
		return Reply{Code: Late, Now: now}
	}
	if n.strict && n.quarantined(now) {
		return Reply{Code: Quarantined, Now: now}
	}
	if n.lock.nonce == nonce {
		n.lock.until = now + ttl.Microseconds()
		return Reply{Code: Done, Value: n.lock.value, Last: n.fence.counter, Now: now}
	}
	if n.lock.nonce != "" {
		return Reply{Code: Busy, Last: n.fence.counter, Now: now, Left: n.lock.until - now}
	}
	if n.fence.known && n.fence.nonce == nonce && !m.NoncePerClient {
		return Reply{Code: NotYours, Now: now}
	}
	v := n.next(now)
	if cand > v && int64(cand) <= now+delta.Microseconds() {
		v = cand
	}
	if v >= tokenLimit {
		return Reply{Code: Overflow, Now: now}
	}
	n.fence = fence{known: true, counter: v, run: n.run, nonce: nonce}
	n.lock = lock{nonce: nonce, value: v, until: now + ttl.Microseconds()}
	return Reply{Code: Done, Value: v, Last: v, Now: now}
}

// rejoin writes the hold (nonce, value), if the key is free and the counter is below floor.
func (n *Node) rejoin(nonce string, value, floor uint64, ttl time.Duration, notAfter, now int64) Reply {
	n.expire(now)
	switch {
	case notAfter > 0 && now > notAfter:
		return Reply{Code: Late, Now: now}
	case n.strict && n.quarantined(now):
		return Reply{Code: Quarantined, Now: now}
	case n.lock.nonce != "", n.fence.counter >= floor, n.strict && uint64(n.marker.floor) >= floor:
		return Reply{Code: NotYours, Now: now}
	}
	if !n.fence.known {
		n.fence = fence{known: true, run: n.run}
	}
	n.fence.counter, n.fence.nonce = floor, nonce
	n.lock = lock{nonce: nonce, value: value, until: now + ttl.Microseconds()}
	return Reply{Code: Done, Value: value, Last: floor, Now: now}
}

// next returns the smallest token that may be granted now. If the counter is from before
// a restart, or missing, it may be older than tokens that were granted since. Then the
// token is at least the clock.
func (n *Node) next(now int64) uint64 {
	d := delta.Microseconds()
	switch f := n.fence; {
	case f.known && (f.run == n.run || !n.strict):
		return f.counter + 1
	case f.known:
		return max(f.counter+incJump, uint64(max(1, now+d)))
	case n.strict:
		return uint64(max(n.marker.floor+1, now-d, 1))
	default:
		return uint64(max(now-d, 1))
	}
}

// quarantined reports whether the node must not grant yet, because it may have lost holds that have
// not expired.
func (n *Node) quarantined(now int64) bool {
	q := quarantine.Microseconds()
	if !n.marker.known || n.marker.run != n.run {
		n.marker = marker{known: true, run: n.run, until: now + q, floor: max(n.marker.floor, now+2*delta.Microseconds())}
		return true
	}
	if n.marker.until > now+q {
		n.marker.until = now + q // the clock was set back
	}
	return now < n.marker.until
}

// renew resets the TTL of the hold that matches both nonce and value, and raises the counter to floor.
// A confirmation is the same operation.
func (n *Node) renew(m *Mutant, nonce string, value, floor uint64, ttl time.Duration, now int64) Reply {
	n.expire(now)
	mine := n.lock.nonce == nonce && n.lock.value == value
	switch {
	case mine:
	case m.RenewRecreates && n.lock.nonce == "":
		n.lock = lock{nonce: nonce, value: value}
	default:
		return Reply{Code: NotYours, Now: now}
	}
	if !n.fence.known && !m.RenewRecreates {
		return Reply{Code: NotYours, Now: now} // the counter vanished under a live lock, so the node must not vote
	}
	n.fence.counter = max(n.fence.counter, floor)
	n.lock.until = now + ttl.Microseconds()
	return Reply{Code: Done, Value: n.lock.value, Last: n.fence.counter, Now: now}
}

// release removes the hold of nonce, whatever its token. If value is 0, the client knows of no grant,
// so the reply is Done even if nonce holds nothing.
func (n *Node) release(nonce string, value uint64, now int64) Reply {
	n.expire(now)
	if n.lock.nonce != nonce {
		if value == 0 {
			return Reply{Code: Done, Now: now}
		}
		return Reply{Code: NotYours, Now: now}
	}
	n.lock = lock{}
	return Reply{Code: Done, Now: now}
}
