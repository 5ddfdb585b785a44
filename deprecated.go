package pawl

import (
	"slices"
	"time"
)

// Holder returns the lease's holder ID.
//
// Deprecated: Use [Lease.ID].
func (l *Lease) Holder() string { return l.ID() }

// TokenOf returns the fencing token of lease.
//
// Deprecated: Use [Lease.Token].
func TokenOf(lease *Lease) Token { return lease.Token() }

// Leases returns the leases, sorted by key.
//
// Deprecated: A MultiLease is itself a slice of leases.
func (m MultiLease) Leases() []*Lease { return slices.Clone(m) }

// Token returns the fencing token number for key, or 0 if m has no such key.
//
// Deprecated: Use [MultiLease.Lease] and [Lease.Token].
func (m MultiLease) Token(key string) uint64 {
	if l := m.Lease(key); l != nil {
		return l.token
	}
	return 0
}

// Deadline returns the earliest time at which one of the leases expires unless renewed.
//
// Deprecated: Use [MultiLease.Check] or [Lease.Deadline].
func (m MultiLease) Deadline() time.Time {
	var first time.Time
	for i, l := range m {
		if d := l.Deadline(); i == 0 || d.Before(first) {
			first = d
		}
	}
	return first
}

// Valid reports whether all of the leases are still held.
//
// Deprecated: Use [MultiLease.Check].
func (m MultiLease) Valid() bool { return m.Check(0) == nil }
