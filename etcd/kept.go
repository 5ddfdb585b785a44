package etcd

import "time"

// A new etcd leader resets the TTL of every lease, which would restart every period. A release with
// a Keep therefore also stores the period's wall-clock expiry (its date) and the current Raft term.
// The date applies once the term differs: an election raises the term, and restoring a snapshot can
// lower it.
//
// The date comes from a client's clock, which may be wrong. That can't cause a second holder, because
// a kept claim's holder has finished, and nobody can renew the claim. A date must never expire any
// other claim, because a running job that can't reach etcd relies on its full period.

// kept returns the record of own after a release that keeps the key for keep.
func (l *line) kept(own *entry, keep time.Duration) record {
	rec := own.record
	rec.Kept, rec.Until, rec.RaftTerm = true, time.Now().Add(keep).UnixMicro(), l.raftTerm
	return rec
}

// leftByDate returns the time until the date of e, and whether that date counts.
func (l *line) leftByDate(e *entry) (left time.Duration, counts bool) {
	return time.Until(time.UnixMicro(e.Until)), e.Kept && e.RaftTerm != 0 && l.raftTerm != 0 && l.raftTerm != e.RaftTerm
}

// overdue returns a claim whose date counts and has passed, or nil.
func (l *line) overdue() *entry {
	for i := range l.entries {
		if left, counts := l.leftByDate(&l.entries[i]); counts && left <= 0 {
			return &l.entries[i]
		}
	}
	return nil
}

// capLeft lowers most to the time until the date of e, if that counts. A negative most is no limit.
func (l *line) capLeft(e *entry, most time.Duration) time.Duration {
	if left, counts := l.leftByDate(e); counts && (most < 0 || left < most) {
		return max(left, time.Millisecond) // it is there until an acquire deletes it
	}
	return most
}

// nextDate returns a channel that is ready when a date may give room to the claim that l is about.
// It is nil if no date counts, or if another claim waits ahead.
func (l *line) nextDate() <-chan time.Time {
	first := time.Duration(-1)
	for i := 0; i < len(l.entries) && l.entries[i].key != l.ownKey; i++ {
		if !l.entries[i].Held {
			return nil
		}
		first = l.capLeft(&l.entries[i], first)
	}
	if first < 0 {
		return nil
	}
	return time.After(first)
}
