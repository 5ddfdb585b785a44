package pawl

import (
	"errors"

	"github.com/pawlock/pawl/driver"
)

// A releaseState says what a client still owes the store for one claim. The claim's mutex guards it.
//
// At first the client owes a release. That debt is settled when the store confirms a release, or reports
// the claim's loss. It is also settled when something else takes it over: a withdrawal in the background,
// Close, or the process that gets the claim's handle. A release that the store does not confirm settles
// nothing, so the caller may try again.
type releaseState struct {
	nothingToRelease bool
	releasing        chan struct{} // closed when the release in flight has finished
	unconfirmed      bool          // a release was sent, and its outcome is unknown
	confirmedResult  error
}

// isSettled reports whether there is nothing left for this client to release.
func (r *releaseState) isSettled() bool { return r.nothingToRelease }

// result returns the caller's error of the release that the store has confirmed, if any.
func (r *releaseState) result() error { return r.confirmedResult }

// inFlight returns a channel that is closed when the release in flight has finished, or nil.
func (r *releaseState) inFlight() <-chan struct{} { return r.releasing }

// begin records that a release is about to be sent.
func (r *releaseState) begin() { r.releasing = make(chan struct{}) }

// finish records the store's response to that release. It returns the caller's error, which describe has
// wrapped, and reports whether the caller had tried before.
func (r *releaseState) finish(response error, describe func(error) error) (repeated bool, err error) {
	close(r.releasing)
	r.releasing = nil

	repeated, err = r.unconfirmed, response
	if repeated {
		err = ignoreOwnRelease(err)
	}
	err = describe(err)
	r.unconfirmed = !isConfirmed(response)
	if !r.unconfirmed {
		r.nothingToRelease = true
		r.confirmedResult = err
	}
	return repeated, err
}

// giveUp records that this client sends no further release.
func (r *releaseState) giveUp() { r.nothingToRelease = true }

// isConfirmed reports whether the store has decided a release that has returned err.
func isConfirmed(err error) bool { return err == nil || errors.Is(err, driver.ErrLost) }
