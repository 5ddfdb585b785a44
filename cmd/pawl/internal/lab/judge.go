//go:build unix

package lab

import (
	"fmt"
	"slices"
	"strings"
)

// An Anomaly is a notable outcome of a scenario. It is either a failure that a lock should prevent, such
// as a lost update, or the cost of preventing a failure, such as an unavailable lock.
type Anomaly string

// The anomalies.
const (
	TwoHolders   Anomaly = "two-holders"   // two clients believe at the same time that they hold the lock
	LostUpdate   Anomaly = "lost-update"   // the resource accepts a write from an earlier holder after a later holder has written
	StaleRefused Anomaly = "stale-refused" // the resource rejects such a stale write
	WrongRelease Anomaly = "wrong-release" // a client releases a lock that another client holds
	HeldForEver  Anomaly = "held-for-ever" // a dead client holds the lock, which has no TTL
	Unavailable  Anomaly = "unavailable"   // the store refuses to grant a lock that has no visible holder
)

// An Observation is an anomaly that occurred, and the event at which it did.
type Observation struct {
	Anomaly Anomaly `json:"anomaly"`
	Event   int     `json:"event"` // index into Report.Events
	Text    string  `json:"text"`
}

// judge returns the anomalies in events, each at most once. It does not know which scenario was
// played.
func judge(events []Event) []Observation {
	found := []Observation{}
	for _, look := range []func([]Event) Observation{twoHolders, lateWrite(Wrote), lateWrite(Fenced), wrongRelease, heldForEver, unavailable} {
		if o := look(events); o.Anomaly != "" {
			found = append(found, o)
		}
	}
	return found
}

func twoHolders(events []Event) Observation {
	var pairs []string
	first := 0
	for i, e := range events {
		if holders := believers(e); len(holders) > 1 {
			if len(pairs) == 0 {
				first = i
			}
			if text := strings.Join(holders, " and "); !slices.Contains(pairs, text) {
				pairs = append(pairs, text)
			}
		}
	}
	if len(pairs) == 0 {
		return Observation{}
	}
	return Observation{TwoHolders, first, strings.Join(pairs, ", then ") + " believed at the same time that they held the lock"}
}

// believers returns the clients that believe that they hold the lock.
func believers(e Event) []string {
	var names []string
	for _, s := range e.All {
		if s.Believes {
			names = append(names, s.Name)
		}
	}
	return names
}

// lateWrite returns a function that finds the first stale write among the events of the given kind. A
// client's write is stale if another client was granted the lock later and has already written.
func lateWrite(kind Kind) func([]Event) Observation {
	return func(events []Event) Observation {
		hold := map[string]int{} // for each client, the 1-based position in events of its latest grant
		newest, by := 0, ""      // the position of the latest grant that led to an accepted write, and its client
		for i, e := range events {
			switch {
			case e.Kind == Granted:
				hold[e.Who] = i + 1
			case e.Kind == kind && hold[e.Who] < newest && kind == Wrote:
				return Observation{LostUpdate, i, fmt.Sprintf("the account accepted a write from %s, which no longer held the lock, and lost what %s had added", e.Who, by)}
			case e.Kind == kind && hold[e.Who] < newest:
				return Observation{StaleRefused, i, fmt.Sprintf("the account rejected a write from %s, which no longer held the lock, and kept what %s had added", e.Who, by)}
			case e.Kind == Wrote && hold[e.Who] > newest:
				newest, by = hold[e.Who], e.Who
			}
		}
		return Observation{}
	}
}

func wrongRelease(events []Event) Observation {
	for i, e := range events[min(1, len(events)):] {
		for _, before := range events[i].All {
			at := slices.IndexFunc(e.All, func(s ActorState) bool { return s.Name == before.Name })
			if before.Holder == "" || before.Holder == e.Who || at < 0 || e.All[at].Holder != "" || !isClient(e.All, e.Who) {
				continue
			}
			if slices.Contains(believers(e), before.Holder) {
				return Observation{WrongRelease, i + 1, fmt.Sprintf("%s freed the lock while %s held it", e.Who, before.Holder)}
			}
		}
	}
	return Observation{}
}

func isClient(all []ActorState, name string) bool {
	return slices.ContainsFunc(all, func(s ActorState) bool { return s.Name == name && s.Role == Client })
}

func heldForEver(events []Event) Observation {
	if len(events) == 0 {
		return Observation{}
	}
	all := events[len(events)-1].All
	for _, s := range all {
		dead := func(c ActorState) bool { return c.Name == s.Holder && c.Trouble == Dead }
		if s.Forever && slices.ContainsFunc(all, dead) {
			return Observation{HeldForEver, len(events) - 1, s.Holder + " is dead, and its lock has no TTL, so no other client can ever acquire it"}
		}
	}
	return Observation{}
}

func unavailable(events []Event) Observation {
	for i, e := range events {
		if e.Kind == Refused {
			return Observation{Unavailable, i, fmt.Sprintf("%s could not acquire the lock, although it appeared to be free", e.Who)}
		}
	}
	return Observation{}
}
