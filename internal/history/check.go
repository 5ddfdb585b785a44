package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Violation describes where a history breaks a property.
type Violation struct {
	Property string // one of the property constants, such as [NoOverlap]
	Key      string
	What     string
	Holds    []Hold  // the conflicting holds, if any
	Writes   []Write // the offending write, for [FencedWrites]
}

// String implements fmt.Stringer.
func (v Violation) String() string { return fmt.Sprintf("%s on %q: %s", v.Property, v.Key, v.What) }

// The properties that a history is checked for.
const (
	DistinctTokens = "distinct tokens" // no two grants share a token
	TokenOrder     = "token order"     // a grant that was requested after another was received has the greater token
	NoOverlap      = "no overlap"      // concurrent holders never take more units than the key's capacity
	FencedWrites   = "fenced writes"   // accepted tokens never decrease, and a token is rejected only if a greater one was granted
)

// Check returns the violations in the history, or nil if there are none. It takes O(n log n).
func (h *History) Check() []Violation {
	h.mu.Lock()
	defer h.mu.Unlock()
	var found []Violation
	holds := make(map[string][]Hold)
	for _, hold := range h.holds {
		holds[hold.Claim.Key] = append(holds[hold.Claim.Key], hold)
	}
	for key, hs := range holds {
		report := func(property string, x, y Hold, format string, args ...any) {
			found = append(found, Violation{Property: property, Key: key, What: fmt.Sprintf(format, args...), Holds: []Hold{x, y}})
		}
		distinct(hs, report)
		ordered(hs, report)
		disjoint(hs, report)
	}
	fenced(h.writes, holds, func(w Write, format string, args ...any) {
		found = append(found, Violation{Property: FencedWrites, Key: w.Key, What: fmt.Sprintf(format, args...), Writes: []Write{w}})
	})
	slices.SortFunc(found, func(x, y Violation) int { return cmp.Compare(x.String(), y.String()) })
	return found
}

// A reporter records a conflict between two holds.
type reporter func(property string, x, y Hold, format string, args ...any)

func last(g driver.Grant) uint64 { return g.Token + uint64(max(g.Block, 1)) - 1 }

// distinct checks that no two grants share a token. Sorted by first token, each grant's block of
// tokens must begin after the previous block ends.
func distinct(holds []Hold, report reporter) {
	holds = slices.Clone(holds)
	slices.SortFunc(holds, func(x, y Hold) int { return cmp.Compare(x.Claim.Grant.Token, y.Claim.Grant.Token) })
	for i := 1; i < len(holds); i++ {
		x, y := holds[i-1].Claim, holds[i].Claim
		if y.Grant.Token <= last(x.Grant) {
			report(DistinctTokens, holds[i-1], holds[i], "%s has the tokens %d to %d, and %s has %d to %d",
				x.ID, x.Grant.Token, last(x.Grant), y.ID, y.Grant.Token, last(y.Grant))
		}
	}
}

// ordered checks that each grant has a greater token than every grant that was received before its
// request was sent. It walks the requests in the order of sending, and tracks the highest token
// received until then.
func ordered(holds []Hold, report reporter) {
	sent, answered := slices.Clone(holds), slices.Clone(holds)
	slices.SortFunc(sent, func(x, y Hold) int { return x.Sent.Compare(y.Sent) })
	slices.SortFunc(answered, func(x, y Hold) int { return x.Answered.Compare(y.Answered) })
	var top Hold
	next := 0
	for _, h := range sent {
		for next < len(answered) && answered[next].Answered.Before(h.Sent) {
			if x := answered[next]; last(x.Claim.Grant) > last(top.Claim.Grant) {
				top = x
			}
			next++
		}
		if h.Claim.Grant.Token <= last(top.Claim.Grant) {
			report(TokenOrder, top, h, "%s was granted token %d before %s sent its request and got token %d",
				top.Claim.ID, last(top.Claim.Grant), h.Claim.ID, h.Claim.Grant.Token)
		}
	}
}

// disjoint checks that an exclusive hold never overlaps another hold, and that the units in use
// never exceed the largest capacity that any client specified. A smaller capacity can't be checked,
// because it is unknown which of two concurrent requests was granted first.
func disjoint(holds []Hold, report reporter) {
	type event struct {
		at    time.Time
		hold  int
		begin bool
	}
	var events []event
	capacity := 0
	for i, h := range holds {
		if !h.Claim.Exclusive() {
			capacity = max(capacity, h.Claim.Capacity)
		}
		if h.Answered.Before(h.Until) { // skip a hold that expired before its response arrived
			events = append(events, event{h.Answered, i, true}, event{h.Until, i, false})
		}
	}
	slices.SortFunc(events, func(x, y event) int {
		switch c := x.at.Compare(y.at); {
		case c != 0:
			return c
		case x.begin == y.begin:
			return 0
		case y.begin:
			return -1 // if one hold ends at the instant when another begins, they don't overlap
		default:
			return 1
		}
	})
	live := make(map[int]bool)
	var exclusive, units int
	for _, e := range events {
		c := holds[e.hold].Claim
		sign := 1
		if e.begin {
			live[e.hold] = true
		} else {
			delete(live, e.hold)
			sign = -1
		}
		if c.Exclusive() {
			exclusive += sign
		} else {
			units += sign * c.Weight
		}
		exclusiveBesideShares := exclusive == 1 && units > 0
		overlaps := exclusive > 1 || exclusiveBesideShares || units > capacity
		if e.begin && overlaps {
			for _, other := range slices.Sorted(maps.Keys(live)) { // report only the first overlapping hold
				if other != e.hold {
					o := holds[other]
					report(NoOverlap, o, holds[e.hold], "%s (%s, token %d) began %v before the end of %s (%s, token %d): %d exclusive holders and %d units at the same time",
						c.ID, share(c), c.Grant.Token, o.Until.Sub(e.at),
						o.Claim.ID, share(o.Claim), o.Claim.Grant.Token, exclusive, units)
					break
				}
			}
		}
	}
}

// share describes c's weight and capacity for an error message, such as "2 of 5".
func share(c driver.Claim) string {
	switch {
	case c.Exclusive():
		return "exclusive"
	case c.Capacity == driver.Unlimited:
		return fmt.Sprint(c.Weight, " of any number")
	}
	return fmt.Sprintf("%d of %d", c.Weight, c.Capacity)
}

// fenced checks the writes of each key. Accepted tokens must never decrease or exceed the highest
// granted token, and a write may be rejected only if a greater token was granted.
func fenced(writes []Write, holds map[string][]Hold, report func(w Write, format string, args ...any)) {
	accepted, granted := make(map[string]uint64), make(map[string]uint64)
	for key, hs := range holds {
		for _, h := range hs {
			granted[key] = max(granted[key], last(h.Claim.Grant))
		}
	}
	for _, w := range writes {
		switch {
		case w.Accepted && w.Token < accepted[w.Key]:
			report(w, "token %d was accepted after token %d", w.Token, accepted[w.Key])
		case w.Accepted && w.Token > granted[w.Key]:
			report(w, "token %d was accepted, but the highest granted token is %d", w.Token, granted[w.Key])
		case w.Accepted:
			accepted[w.Key] = w.Token
		case w.Token >= granted[w.Key]:
			report(w, "token %d was rejected, but no higher token was granted", w.Token)
		}
	}
}
