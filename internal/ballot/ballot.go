// Package ballot models one attempt to lock a key on a majority of nodes, from the first request to the
// last release. It is a pure state machine: it reads no clock, starts no timer and does no I/O. The
// caller sends the requests that an [Attempt] returns, and feeds the responses to that Attempt, in any
// order and however late.
//
// Each node has its own token counter for the key. A node's value is the token that it granted, and
// a floor is a number to which a request raises the counter. An attempt is elected when it has won
// a majority and has a token. The lock that it then has is called its hold.
//
// The rules, with N nodes of which Q = N/2 + 1 are a majority:
//
//   - If Q nodes granted the same value, that value is the token. If Q nodes granted differing values,
//     the token is the greatest of them. In that second case, Q of the granting nodes must confirm that
//     they still have the claim, and that their counter has reached the token.
//   - An attempt is elected only if, after all rounds of requests, more of its TTL is left than the
//     safety margin [Allowance].
//   - Requests are never cancelled. A node that grants after the election joins the hold, and a
//     node that grants after the attempt has ended gets a release.
//   - A release is sent to a node only after that node has responded to the acquire request, or when
//     the node can't grant that request any more.
//   - A node votes for a renewal only by renewing the same claim that it granted. The hold is lost
//     as soon as too few nodes can do that to form a majority.
//   - A rejoin writes the hold to a node that lacks it. A rejoin must carry a floor that a majority has
//     stored, and succeeds only if the node's own counter is below that floor.
package ballot

import "time"

// Majority returns the smallest number of nodes that is more than half of n.
func Majority(n int) int { return n/2 + 1 }

// An Op is the operation that a request asks a node to perform.
type Op uint8

const (
	Acquire Op = iota // grant the attempt's claim
	Confirm           // raise the token counter to Floor, if the node still has the attempt's claim
	Renew             // like Confirm, and restart the TTL
	Find              // report whether the node has the attempt's claim, and with which value
	Release           // remove the attempt's claim, if there is one
	Rejoin            // write the lock back with the token Value, if the key is free and the token counter is below Floor
)

// String returns the name of the operation.
func (o Op) String() string {
	return [...]string{"acquire", "confirm", "renew", "find", "release", "rejoin"}[o]
}

// A Request describes an operation that the caller must send to one node.
type Request struct {
	Node  int
	Op    Op
	Value uint64        // the token that the node granted; together with the attempt's own claim ID, it identifies the lock on that node
	Floor uint64        // for Confirm, Renew and Rejoin: the minimum for the node's counter, at least the token
	At    time.Duration // the earliest time to send the request
	Round *Round        // the round that the request belongs to, or nil

	NotAfter time.Duration // the deadline of a Rejoin
}

// A Verdict classifies a node's response to a request.
type Verdict uint8

const (
	Silent  Verdict = iota // no response yet
	Yes                    // the request succeeded: the claim was granted, confirmed, renewed, found or released
	Held                   // only for Acquire: another claim holds the key
	Gone                   // the node does not have the attempt's claim, and can get it only through a Rejoin
	Refused                // the node was unable or unwilling, and the request had no effect
	Unknown                // the outcome is unknown, and the request may still take effect later
)

// An Answer is a node's response to a request.
type Answer struct {
	Verdict Verdict
	Value   uint64 // the token that the node granted or found
	Barred  bool   // the node's clock is not trusted, so the response does not count as a vote
	Unsent  bool   // no copy of the request has left this process
	Resent  bool   // an earlier copy of the acquire has no answer, and may still be granted
}

// A State says whether one node has the attempt's claim, as far as the client knows.
type State uint8

const (
	Asked State = iota // an acquire request is in flight
	Ours               // the node has granted the claim
	Doubt              // the node may have granted the claim, or may still do so
	Never              // the node does not have the claim, and never will without a Rejoin
)

// A Phase is a stage in the life of an attempt.
type Phase uint8

const (
	Voting     Phase = iota
	Confirming       // a majority has granted the claim, but with different tokens, so the nodes must now confirm one common token
	Elected
	Ended // lost, failed or released: any claims that remain on the nodes are being released
)

// An Outcome is the result of an attempt.
type Outcome uint8

const (
	Open        Outcome = iota
	Won                 // a majority of the nodes has granted the claim, and it has a token
	Contended           // a majority responded, but other claims hold the key on too many nodes
	Outage              // too many nodes failed or did not respond
	Unconfirmed         // a majority granted, but too few nodes confirmed the token
	TooLate             // it won a majority, but too little of the TTL was left
	Abandoned           // the caller no longer wanted the lock
	Lost                // it was Won, but was then force-released, or too few nodes could still vote for a renewal
)

// String returns the outcome in words.
func (o Outcome) String() string {
	return [...]string{"open", "won", "contended", "outage", "unconfirmed", "too late", "abandoned", "lost"}[o]
}

// Allowance returns how much to deduct from a TTL for clock drift, and for stores that count in
// whole milliseconds.
func Allowance(ttl time.Duration) time.Duration { return ttl/100 + 2*time.Millisecond }

// clockError is how long after a request's deadline a node may still grant it. It is the assumed
// error between the node's clock and ours.
const clockError = 10 * time.Millisecond

// Candidate returns the token that an attempt proposes, so that nodes with different counters agree
// on a value. The argument seen is the key's last known token, and wall is the nodes' current time.
func Candidate(seen uint64, wall time.Time) uint64 {
	return max(seen+1, uint64(max(1, wall.UnixMicro())))
}
