package acquire

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Never is longer than every real duration.
const Never = time.Duration(math.MaxInt64)

// The errors that a call can end with, besides those of its events.
var (
	ErrDeadlock = errors.New("deadlock: this code already runs under a lease of that key, and would wait for itself")
	ErrTooLate  = errors.New("the store responded so late that the lease had already expired; a longer TTL may help")
)

// A Moment is what a call must know of its surroundings at an event.
type Moment struct {
	At         time.Duration // on the client's clock, like all times here
	Stopped    error         // why the caller has given up, or its client is closed; usually nil
	Left       time.Duration // until the caller's deadline, or Never. For a stand-in, that is its first waiter's
	LeftOfLast time.Duration // for a stand-in, the same for its last waiter
	StoreKnown bool          // the store has permitted an acquire of this client, so its address is right
}

// A Kind says what has happened.
type Kind int

// The kinds of event, each after the step that it ends.
const (
	Begun        Kind = iota // the first event
	NoTurn                   // Send: the client's limit on concurrent attempts has rejected it, with Err
	Replied                  // Send: it was granted, or has failed with Err, which may be a timeout
	Abandoned                // Send: the caller has given up, and the attempt is still in flight
	TooLate                  // Deliver: no lease could be made of the grant
	Signalled                // Wait: the backend has returned Err after Took
	Alarm                    // Wait: its time is over, or the caller has given up
	Slept                    // Sleep: the same
	RepliedLate              // AwaitReply: the abandoned attempt has returned Err
	NeverReplied             // AwaitReply: its Deadline has passed
	Panicked                 // any step: an observer has panicked
)

// An Event is the outcome of a [Step].
type Event struct {
	Kind Kind
	Err  error
	Took time.Duration

	Sent, Deadline time.Duration // of the attempt
	WaitedForTurn  time.Duration // before it was sent
	PriorOutage    time.Duration // the part of that wait in which the store was failing
	Hopeless       bool          // no retry can help against Err
	KeyIsHeld      bool          // with NoTurn: the client knows a holder of the key
}

// An Action is the part of a [Step] that takes time.
type Action int

// The actions.
const (
	Send    Action = iota // send an attempt
	Wait                  // wait for the backend's signal, at most for the time For
	Sleep                 // sleep for the time For, and a random part of Jitter
	Deliver               // make a lease of the grant, which ends the call
	End                   // return Err
)

// A Step is what the loop does next: first what its other fields ask for, in their order, and then the action.
type Step struct {
	Share      bool              // pass the call's Answer to the client's other waiters
	Withdraw   bool              // withdraw the claim in the background
	NewID      bool              // give the claim a new ID
	AwaitReply bool              // pass the abandoned attempt's outcome to a copy of the call, in the background
	Held       *driver.HeldError // the response to the last attempt, if the key was held
	Waiting    bool              // tell the observer that the call waits because of Held
	Trouble    error             // tell the observer of this error

	Do          Action
	For, Jitter time.Duration
	LeavesQueue bool // with Send: if the key is held, the claim gives up its place
	Err         error
	Explain     bool // with End: add the reason for the wait to Err, as [Summary.Explain] does

	// MayArriveUntil is the time until which an attempt without a response can still reach the store, or 0.
	// A withdrawal or a release before that time must be repeated after it.
	MayArriveUntil time.Duration
}

// An Answer is the reason why the store has not granted a claim: the key is held, or the store has failed.
type Answer struct {
	Held    *driver.HeldError
	Trouble error         // the store's last error
	Since   time.Duration // when the store began to fail, or first denied permission
	Denied  bool          // at least one of these errors was a permission error
}

// A Summary is what a call has learnt.
type Summary struct {
	Answer
	Attempts int
	Placed   bool // the claim has a place in the store's queue
}

// Explain adds to err what the call was waiting for: a holder, or a failing store.
func (s Summary) Explain(err error) error {
	switch {
	case s.Held != nil:
		return fmt.Errorf("%w while waiting: %w", err, s.Held)
	case s.Trouble != nil && !errors.Is(s.Trouble, workers.ErrNoAnswer):
		return fmt.Errorf("%w while the store was failing: %w", err, s.Trouble)
	case s.Attempts > 0 && s.Trouble != nil: // an earlier attempt has timed out
		return fmt.Errorf("%w: %w", err, workers.ErrNoAnswer)
	case s.Attempts > 0:
		return workers.Unanswered(err)
	}
	return err
}
