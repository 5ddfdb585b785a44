//go:build linux

package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/test/partitions/journal"
)

// An outcome is what happened in one run.
type outcome struct {
	store    store
	clients  []string
	episodes []episode
	events   []journal.Event
}

// An episode is one fault and the recovery from it. Its times are those of [journal.Now].
type episode struct {
	fault                fault
	served               []string // the clients that must get locks during the fault
	began, healed, ended time.Duration
}

// A caller is one client's use of keys.
type caller struct{ client, use string }

func (c caller) String() string { return fmt.Sprintf("%s (%s)", c.client, c.use) }

// frequentCallers returns the callers that get a lock every few seconds while nothing fails.
func frequentCallers(clients []string) (callers []caller) {
	for _, client := range clients {
		callers = append(callers, caller{client, journal.Fresh}, caller{client, journal.Contended})
	}
	return callers
}

// check returns an error that lists the first findings, or nil if the run has passed.
func (o outcome) check() error {
	if o.store.control {
		if o.overlaps() == 0 {
			return errors.New("the control had no overlap, so the faults or the checks don't work")
		}
		return nil
	}
	findings := slices.Concat(o.unavailable(), o.unsafe())
	if len(findings) == 0 {
		return nil
	}
	return fmt.Errorf("%d findings:\n\t%s", len(findings), strings.Join(findings[:min(len(findings), 20)], "\n\t"))
}

// unsafe lists the broken guarantees.
func (o outcome) unsafe() (findings []string) {
	for _, v := range o.history().Check() {
		at := time.Duration(v.Holds[1].Answered.UnixNano())
		if v.Property != history.NoOverlap || !o.mayOverlap(at) {
			findings = append(findings, fmt.Sprintf("at %.1f: %v", at.Seconds(), v))
		}
	}
	for _, e := range o.events {
		if e.Kind == journal.Rejected && strings.HasPrefix(e.Key, journal.Fresh) {
			findings = append(findings, fmt.Sprintf("at %.1f: a free key was reported as held: %s", e.At.Seconds(), e.Error))
		}
	}
	return findings
}

// mayOverlap reports whether a failover that loses locks can explain a second holder at the given time.
func (o outcome) mayOverlap(at time.Duration) bool {
	return o.store.failoverLosesLocks && slices.ContainsFunc(o.episodes, func(e episode) bool {
		return e.fault.scope != clientLinks && e.began <= at && at <= e.healed+ttl
	})
}

// unavailable lists the callers that got no lock although the store could have granted one.
func (o outcome) unavailable() (findings []string) {
	for _, e := range o.episodes {
		for _, c := range frequentCallers(e.served) {
			if gap := o.longestGap(c, e.began, e.healed); gap > (e.healed-e.began)*9/10 {
				findings = append(findings, fmt.Sprintf("%v was shut out for %.0f s of %s", c, gap.Seconds(), e.fault))
			}
		}
		for _, c := range o.starved(o.clients, e.healed, e.ended) {
			findings = append(findings, fmt.Sprintf("%v did not recover from %s", c, e.fault))
		}
	}
	return findings
}

// history returns the holds. Each lasts from the first to the last time at which its caller found
// the lease valid. All locks are exclusive, so the tokens must increase in the order of the holds,
// whenever their requests were sent.
func (o outcome) history() *history.History {
	type holder struct {
		client, key string
		token       uint64
	}
	h, holds := new(history.History), make(map[holder]int)
	for _, e := range o.events {
		at, who := time.Unix(0, int64(e.At)), holder{e.Client, e.Key, e.Token}
		switch e.Kind {
		case journal.Granted:
			claim := driver.Claim{Key: e.Key, ID: e.Client, Weight: 1, Capacity: 1, Grant: driver.Grant{Token: e.Token, TTL: time.Nanosecond}}
			holds[who] = h.Granted(claim, at, at)
		case journal.Holding:
			h.Renewed(holds[who], at, time.Nanosecond)
		}
	}
	return h
}

func (o outcome) overlaps() int {
	return len(slices.DeleteFunc(o.history().Check(), func(v history.Violation) bool { return v.Property != history.NoOverlap }))
}

// starved returns the frequent callers of the clients that got no lock in a period.
func (o outcome) starved(clients []string, from, until time.Duration) []caller {
	return slices.DeleteFunc(frequentCallers(clients), func(c caller) bool { return len(o.grants(c, from, until)) > 0 })
}

// longestGap returns the longest part of a period in which c got no lock.
func (o outcome) longestGap(c caller, from, until time.Duration) (longest time.Duration) {
	previous := from
	for _, at := range append(o.grants(c, from, until), until) {
		longest, previous = max(longest, at-previous), at
	}
	return longest
}

// grants returns when c got a lock in a period, in order.
func (o outcome) grants(c caller, from, until time.Duration) (times []time.Duration) {
	for _, e := range o.events {
		if from <= e.At && e.At <= until && e.Kind == journal.Granted && e.Client == c.client && strings.HasPrefix(e.Key, c.use) {
			times = append(times, e.At)
		}
	}
	return times
}
