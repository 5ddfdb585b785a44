package sim

import "time"

// Every node of a simulated quorum has these settings, as a real one does.
const (
	maxTTL     = time.Second
	delta      = time.Second // how far node clocks may be apart; quarantine >= 2 delta
	quarantine = 2*delta + 500*time.Millisecond
	incJump    = 1 << 20 // how far ahead of a counter of another incarnation a token begins
	tokenLimit = 1<<53 - 1
)

// A Node is the model of a quorum's node: the state of one key, and the
// operations as pure steps on it. Its clock is the wall clock of the server,
// which may be set, in microseconds.
type Node struct {
	run    int // identifies the running server
	lock   lock
	fence  fence
	marker marker
	strict bool // the restart quarantine is on
}

// A lock is a hold as the node keeps it.
type lock struct {
	nonce string // "" is none
	value uint64
	until int64
}

// A fence is the counter of the key: the last token given out, by which
// incarnation of the server, and to whom.
type fence struct {
	known   bool
	counter uint64
	run     int
	nonce   string
}

// A marker tells a server that runs on from one that has been restarted, or has
// lost its memory.
type marker struct {
	known bool
	run   int
	until int64 // no grants before
	floor int64 // no token below
}

// newNode returns a server that runs for long.
func newNode(run int) *Node {
	return &Node{run: run, marker: marker{known: true, run: run}, strict: true}
}

// A Reply is a node's answer.
type Reply struct {
	Code  Code
	Value uint64 // granted
	Last  uint64 // the last token of the key
	Now   int64  // the node's clock
	Left  int64  // of the claim in the way
}

// A Code is what a node says.
type Code uint8

const (
	Done     Code = iota
	Busy          // another claim holds
	NotYours      // the claim does not hold
	Late          // the request came after its sender's deadline
	Quarantined
	Overflow // no token is left
	Died     // any other error of a real server
)

// String returns the code in words.
func (c Code) String() string {
	return [...]string{"done", "busy", "not yours", "late", "quarantined", "overflow", "died"}[c]
}

// restart loses all that is not in the snapshot, and the run_id.
func (n *Node) restart(snapshot Node, run int) {
	strict := n.strict
	*n = snapshot
	n.run, n.strict = run, strict
}

// bootstrap lets a node grant at once of which somebody knows that nothing was
// granted there.
func (n *Node) bootstrap(now int64) {
	n.marker = marker{known: true, run: n.run, until: now, floor: max(n.marker.floor, now+2*delta.Microseconds())}
}

// flush forgets everything; the server runs on.
func (n *Node) flush() {
	n.lock, n.fence, n.marker = lock{}, fence{}, marker{}
}

// expire drops the lock when its time is over.
func (n *Node) expire(now int64) {
	if n.lock.nonce != "" && n.lock.until <= now {
		n.lock = lock{}
	}
}

// acquire makes one attempt to grant nonce: cand is the client's candidate,
// notAfter its deadline on this node's clock, 0 for none.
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

// quarantined reports whether the node may have lost what it granted, so that it
// must not grant before all of that has ended.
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

// renew restarts the TTL of exactly the hold (nonce, value), and raises the
// counter to floor. A confirmation is the same.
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
		return Reply{Code: NotYours, Now: now} // it vanished under a live lock: no vote
	}
	n.fence.counter = max(n.fence.counter, floor)
	n.lock.until = now + ttl.Microseconds()
	return Reply{Code: Done, Value: n.lock.value, Last: n.fence.counter, Now: now}
}

// release ends what nonce holds, whatever its value. A client that knows of no
// grant, value 0, is told nothing about one.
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
