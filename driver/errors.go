package driver

import (
	"errors"
	"fmt"
	"time"
)

// Test for these errors with errors.Is. After any other backend error the outcome is unknown. An
// error that also matches [fs.ErrPermission] means that the store denied permission: a waiter then
// retries only if the client had that permission earlier.
var (
	ErrHeld        = errors.New("held by another")             // other claims currently block the request
	ErrLost        = errors.New("lost")                        // the claim was granted, but no longer holds the key
	ErrRefused     = errors.New("refused, nothing was done")   // the store is read-only, loading, out of memory or in quarantine, or the request came too late
	ErrUnsupported = errors.New("not supported by this store") // the store can't safely support this kind of claim
	ErrInvalid     = errors.New("invalid")                     // the caller passed an invalid value: see [FieldError]
	ErrClosed      = errors.New("the client is closed")        // the application closed the client: no more requests reach the store
)

// ErrNoticeLimit means that a release request was not stored, because [MaxNotices] other holders of
// the key have not heard theirs yet.
var ErrNoticeLimit = errors.New("the store keeps only 16 release requests that their holders have not heard yet: ask again when those have renewed or released")

// Final reports whether err is the store's last word, so that an automatic retry can't help:
// [ErrUnsupported], [ErrInvalid], [ErrClosed] or [ErrNoticeLimit]. The request had no effect.
func Final(err error) bool {
	return errors.Is(err, ErrUnsupported) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrClosed) || errors.Is(err, ErrNoticeLimit)
}

// A HeldError reports that other claims block the request. It matches [ErrHeld] with errors.Is.
type HeldError struct {
	Place  int           // position in the queue: 1 is next, 0 is not queued
	Left   time.Duration // time until Holder expires unless renewed; negative if it never expires
	Last   uint64        // the last token granted on the key, 0 if unknown
	Now    time.Time     // the store's time when it rejected the request
	Holder Holder        // a holder or waiter that blocks the request
}

// Error implements the error interface.
func (e *HeldError) Error() string {
	switch {
	case e.Holder.Foreign:
		return "held by a foreign client"
	case e.Holder.Label != "":
		return "held by " + e.Holder.Label
	default:
		return ErrHeld.Error()
	}
}

// Unwrap returns ErrHeld, for errors.Is.
func (e *HeldError) Unwrap() error { return ErrHeld }

// These are the values of [LostError].Reason.
const (
	Expired   = "expired"   // the claim was not renewed in time, or is gone and the store can't tell whether it was deleted
	Stolen    = "stolen"    // someone else holds the key
	Forced    = "forced"    // someone force-released it: see the notice
	Deleted   = "deleted"   // the store can tell that the claim was deleted, as after a flush or a failover
	MaxHold   = "max-hold"  // the holder reached its own MaxHold limit
	Suspended = "suspended" // the lease expired while the holder's machine was suspended
	Closed    = "closed"    // the holder closed its client
)

// A LostError says that a claim was granted, but no longer holds its key. errors.Is(err, ErrLost) is
// true for it.
type LostError struct {
	Reason string  // one of the reasons above
	Notice *Notice // the message of the client that force-released the claim; nil unless Reason is Forced

	// Leftover is set by Renew if a part of the claim remains in the store, as on a minority of a
	// quorum's nodes. That part may be all that keeps a rival out, so the backend leaves it until the
	// holder's work has stopped, and the holder calls Release.
	Leftover bool

	// Cause is why the renewals failed, if the lease has expired for a reason that the user can remove.
	// It is for people, and Unwrap does not return it.
	Cause error
}

// Error implements the error interface.
func (e *LostError) Error() string {
	if n := e.Notice; n != nil {
		s := "lost: forced by " + n.By
		if n.Why != "" {
			s += " (" + n.Why + ")"
		}
		return s
	}
	if e.Cause != nil {
		return fmt.Sprintf("lost: %s: a renewal failed because %v", e.Reason, e.Cause)
	}
	return "lost: " + e.Reason
}

// Unwrap returns ErrLost, for errors.Is.
func (e *LostError) Unwrap() error { return ErrLost }

// A FieldError says which field of the caller's input can't be used, and why.
// errors.Is(err, ErrInvalid) is true for it.
type FieldError struct {
	Field string // the field's Go name, such as "TTL" or "Key"
	Why   string // the value, the limit, and how to fix it
}

// Error implements the error interface.
func (e *FieldError) Error() string { return e.Field + " " + e.Why }

// Unwrap returns ErrInvalid, for errors.Is.
func (e *FieldError) Unwrap() error { return ErrInvalid }
