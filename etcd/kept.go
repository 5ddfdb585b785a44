package etcd

import "time"

// A new leader of etcd restarts all leases, and so it would begin each period anew. So a release
// with a Keep also writes a date, and the Raft term. The date counts once the term has changed.
// It falls if the cluster is restored from a snapshot.
//
// The date is from a client's clock, which may be wrong. That gives no second holder, because the
// holder of a kept claim has stopped, and nobody can renew it. No date may end any other claim: a
// runner that is cut off counts on its whole period.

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
	for i := 0; i < len(l.entries) && l.entries[i].key != l.about; i++ {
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
