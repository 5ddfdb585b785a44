// Package rollmodel tests the rules of the default quarantine on a seeded model, with a virtual clock and
// no goroutines. The processes decide with the real types of package roll, and the servers follow
// greet.lua. docs/internals/quarantine.md explains the rules.
//
// The model has one shard and exclusive locks, and all its clocks agree. It has no flush, no queue, no
// resumed lease and no explicit quarantine.
package rollmodel

import (
	"flag"
	"testing"
)

// A rule is one that a run can do without.
type rule string

// These are the server's rules.
const (
	checksTickets    rule = "a grant needs this master's ticket"
	hasGrace         rule = "a new master has a grace"
	awaitsAbsent     rule = "an absent client holds the pause"
	heedsLostBeat    rule = "a lost beat starts the full pause"
	heedsLostLease   rule = "a lost lease starts the full pause"
	doubtsSnapshot   rule = "a snapshot with an empty roll starts the full pause"
	doubtsSlowSwitch rule = "a slow failover starts the full pause"
	countsReplicas   rule = "not every replica passes for the old master"
	outlastsCutOff   rule = "the pause outlasts a master that is cut off"
	keepsLongest     rule = "the pause outlasts the longest announced lease"
	staysAbsent      rule = "a late first greeting leaves a client absent"
	doubtsFirst      rule = "a late first greeting replaces no lost beat"
)

// These are the client's rules.
const (
	beatsOften      rule = "a client beats twice a second"
	ticketExpires   rule = "a ticket expires without beats"
	staysForLease   rule = "a lease keeps its client on the roll"
	staysForPause   rule = "a pause keeps a client on the roll"
	looksForLeases  rule = "a client looks for its leases before it checks in"
	measuresLeases  rule = "a lease that is too short counts as lost"
	looksAtSignOff  rule = "a sign-off looks for detached leases"
	reportsRenewal  rule = "a loss that a renewal has found is reported"
	repeatsRequests rule = "a success that the check-in has missed is repeated"
	announcesPace   rule = "a client announces at least 30 s"
	renewsAtPace    rule = "a long lease is renewed every 20 s"
	pausesFromNow   rule = "the pause for a long lease counts from its report"
)

var rules = []rule{
	checksTickets, hasGrace, awaitsAbsent, heedsLostBeat, heedsLostLease, doubtsSnapshot, doubtsSlowSwitch,
	countsReplicas, outlastsCutOff, keepsLongest, staysAbsent, doubtsFirst,
	beatsOften, ticketExpires, staysForLease, staysForPause, looksForLeases, measuresLeases, looksAtSignOff,
	reportsRenewal, repeatsRequests, announcesPace, renewsAtPace, pausesFromNow,
}

// rareSeeds saves time for the rules that few seeds need. The search begins there, so it only gets slower
// when the model changes.
var rareSeeds = map[rule]uint64{
	doubtsSnapshot: 927, countsReplicas: 2650, outlastsCutOff: 1188, doubtsFirst: 4463,
	ticketExpires: 9112, staysForPause: 2134, measuresLeases: 15234, pausesFromNow: 1058,
}

var seeds = flag.Uint64("seeds", 4000, "how many seeds to run with all rules")

func TestNoTwoHoldersOutsideTheStatedLimits(t *testing.T) {
	total := map[string]int{}
	for seed := range *seeds {
		w := run(seed, "")
		if w.violation != "" {
			t.Fatalf("seed %d: %s", seed, w.violation)
		}
		for event, n := range w.counts {
			total[event] += n
		}
	}

	t.Log(total)
	for _, event := range []string{
		string(emptyRestart), string(snapshotRestart), string(loggedRestart), string(failover),
		"grant", "grant after a fault", "grant by a replaced master", "lost lease", "late copy",
		"pause: grace", "pause: absent", "pause: lost", "pause: snapshot", "pause: partition",
		unknownHolder, unrenewedLease, unannouncedTTL,
	} {
		if total[event] < 10 {
			t.Errorf("%s: happened %d times, want at least 10", event, total[event])
		}
	}
}

func TestTwoHoldersWithoutAnyOneRule(t *testing.T) {
	const tries = 100_000
	for _, off := range rules {
		t.Run(string(off), func(t *testing.T) {
			for seed := rareSeeds[off]; seed < rareSeeds[off]+tries; seed++ {
				w := run(seed, off)
				if w.violation == "" {
					continue
				}
				t.Logf("seed %d: %s", seed, w.violation)
				if with := run(seed, ""); with.violation != "" {
					t.Errorf("seed %d with the rule: got %q, want no two holders", seed, with.violation)
				}
				return
			}
			t.Errorf("got no two holders in %d seeds, want some", tries)
		})
	}
}
