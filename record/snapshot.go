package record

import (
	"bytes"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A snapshot is the record of a key as this client has seen it last, with the store's clock. Another
// client may have written since, so only commit may act on it.
type snapshot struct {
	line      *line // changes are made to a clone
	state     []byte
	version   string
	confirmed time.Time      // when the store last had that record; zero if it must be loaded
	reading                  // the last one
	next      <-chan reading // from readAhead

	rival      time.Time // when a load last found the write of another client
	othersLast uint64    // other clients have got no token above this, as far as the record shows
}

const (
	maxAge = 5 * time.Second  // after that a record is loaded again: somebody may have set the store's clock
	drift  = 100              // our clock and the store's differ by at most one part of this
	slew   = 1000             // the same for the two clocks of this machine, while it is awake
	nap    = time.Millisecond // two readings of the clocks may be so far apart
)

// A storeTime says that the store's clock has reached earliest, apart from drift. When the requests
// of an attempt came, it was at most slack past that. New TTLs count from the sum.
type storeTime struct {
	earliest time.Time
	slack    time.Duration
}

// estimate returns the time of the store without a load. It is not usable if a claim would end by
// it: only a time that the store has told may end a claim.
func (s *snapshot) estimate() (now storeTime, usable bool) {
	s.adopt()
	if now = s.clock(); !s.fresh() {
		return now, false
	}
	var ended time.Duration // claims up to then had ended when the store confirmed the record
	// A later reading, from readAhead, ends no claim: that may have been renewed in between.
	if !s.sent.After(s.confirmed) {
		ended = time.Duration(s.now.UnixNano()) + s.line.ahead
	}
	latest := max(s.line.clock, time.Duration(now.earliest.UnixNano())+s.line.ahead) + now.slack
	return now, !slices.ContainsFunc(s.line.Entries, func(e driver.Entry) bool { return e.Expires > ended && e.Expires <= latest })
}

// fresh reports whether the line may still be as the store has it, and s.clock is right. It is
// not if the machine has slept. Then our clock stood still, and what we write would end early.
func (s *snapshot) fresh() bool {
	if s.confirmed.IsZero() {
		return false
	}
	now := time.Now()
	awake := now.Sub(s.sent)
	slept := now.Round(0).Sub(s.wall) - awake // or somebody has set the wall clock
	return awake < maxAge && slept.Abs() <= nap+awake/slew
}

func (s *snapshot) forget() { s.confirmed = time.Time{} }

// keep takes r, which the store has just sent, as the record.
func (s *snapshot) keep(key string, r Record, clock reading) error {
	if r.Stale != nil {
		return r.Stale
	}
	if s.line == nil || r.Version != s.version || !bytes.Equal(r.State, s.state) {
		l, err := parse(key, r)
		if err != nil {
			return err
		}
		if s.line == nil {
			s.othersLast = l.Last
		} else if !s.line.history.same(l.history) { // on Objects each load has other times
			s.othersLast, s.rival = l.Last, clock.at
		}
		s.line, s.version, s.state = l, r.Version, r.State
	}
	// The store may read its clock first, and then a record that was written after that.
	behind := s.line.clock - s.line.ahead - time.Duration(r.Now.UnixNano())
	s.reading, s.confirmed = clock.catchUp(behind), clock.sent
	return nil
}

// keepOwn takes l as the record, after the store has written it.
func (s *snapshot) keepOwn(l *line, version string, state []byte, sent time.Time) {
	l.missing, l.setBack = false, false
	s.line, s.version, s.state, s.confirmed = l, version, state, sent
}
