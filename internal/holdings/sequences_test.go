package holdings

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A world is one key of a client with three leases. It records what has happened to each in plain terms, and
// checks each decision against that.
type world struct {
	holdings Holdings[int]
	leases   [3]modelLease
	added    int
	now      time.Duration
}

type modelLease struct {
	entry Entry[int]
	wait  *Wait[int] // nil unless it waits for its rivals
	claim driver.Claim

	listed, told bool
	rivals       []int
	inFlight     *request
	foundAfter   int // how many leases had been added when the latest request that found it was sent
}

type request struct {
	doubt Doubt
	added int
}

// An event reports false if it can't happen now.
type event struct {
	name string
	do   func(*world) bool
}

func events(capacities [3]int) []event {
	all := []event{{"add", func(w *world) bool { return w.added < 3 && w.add(capacities[w.added]) }}}
	for i := range 2 { // the last lease is nobody's rival
		on := func(name string, do func(*world, *modelLease) bool) {
			all = append(all, event{fmt.Sprint(name, i), func(w *world) bool { return w.leases[i].listed && do(w, &w.leases[i]) }})
		}
		on("remove", (*world).remove)
		on("lose", func(w *world, l *modelLease) bool { return w.lose(l, false) })
		on("force", func(w *world, l *modelLease) bool { return w.lose(l, true) })
		on("request", (*world).request)
	}
	return all
}

func (w *world) add(capacity int) bool {
	l := &w.leases[w.added]
	l.claim = driver.Claim{Key: "k", ID: "abc"[w.added : w.added+1], Weight: 1, Capacity: capacity}
	var others []int
	exclusive := false
	for i := range w.added {
		if w.leases[i].listed {
			others = append(others, i)
			exclusive = exclusive || w.leases[i].claim.Exclusive()
		}
	}
	if exclusive || len(others) >= capacity {
		l.rivals = others
	}

	if rivals := w.holdings.Add(&l.entry, w.added, &l.claim); len(rivals) > 0 {
		l.wait = NewWait(&l.entry, rivals, Caller{Wait: noLimit}, w.now)
	}
	l.listed = true
	w.added++
	return true
}

func (w *world) remove(l *modelLease) bool {
	w.holdings.Remove(&l.entry)
	l.listed = false
	return true
}

func (w *world) lose(l *modelLease, forced bool) bool {
	if l.told {
		return false
	}
	w.holdings.Lose(&l.entry, Loss{Forced: forced, Working: true, TTL: time.Minute})
	l.told = true
	l.listed = !forced && l.wait == nil
	return true
}

// request sends a request about l, or receives the response that the store has found it.
func (w *world) request(l *modelLease) bool {
	if l.inFlight == nil {
		l.inFlight = &request{l.entry.Doubt(), w.added}
		return true
	}
	l.entry.Confirm(l.inFlight.doubt)
	l.foundAfter = l.inFlight.added
	l.inFlight = nil
	return true
}

// check lets a second pass, and each waiting lease take its next step. It returns what is wrong, or "".
func (w *world) check() string {
	w.now += time.Second
	anyListed := false
	for i := range w.added {
		l := &w.leases[i]
		anyListed = anyListed || l.listed
		if l.entry.Listed() != l.listed {
			return fmt.Sprintf("lease %d: got listed %v", i, l.entry.Listed())
		}
		if l.listed {
			if finding := w.checkWait(i); finding != "" {
				return fmt.Sprintf("lease %d: %s", i, finding)
			}
		}
	}
	if !anyListed && len(w.holdings.byKey) > 0 {
		return "the key is still listed"
	}
	return ""
}

func (w *world) checkWait(i int) string {
	l := &w.leases[i]
	isConfirmed := func(r int) bool { return w.leases[r].foundAfter > i }
	inDoubt := slices.DeleteFunc(slices.Clone(l.rivals), func(r int) bool { return !w.leases[r].listed || isConfirmed(r) })
	stopping := slices.ContainsFunc(l.rivals, func(r int) bool { return w.leases[r].listed && w.leases[r].told })

	if l.wait == nil {
		if len(l.rivals) > 0 {
			return fmt.Sprintf("got no wait, want one for %v", l.rivals)
		}
		return ""
	}
	if len(l.rivals) == 0 {
		return "got a wait, want none"
	}

	step := l.wait.Next(w.now)
	if step.Do == Renew {
		if len(inDoubt) > 0 {
			return fmt.Sprintf("it starts beside %v", inDoubt)
		}
		l.wait.Renewed(Confirmed)
		l.wait, l.rivals = nil, nil
		return ""
	}
	if len(inDoubt) == 0 && !stopping {
		return fmt.Sprintf("got %+v, although all rivals are settled", step)
	}

	unasked := slices.DeleteFunc(inDoubt, func(r int) bool { return w.leases[r].told })
	slices.Reverse(unasked)
	if step.Do != Sleep || step.For != time.Second || !slices.Equal(step.Ask, unasked) {
		return fmt.Sprintf("got %+v, want to ask about %v, and to sleep for a second", step, unasked)
	}
	return ""
}

func TestInEveryShortSequenceALeaseStartsExactlyWhenItsRivalsAreSettled(t *testing.T) {
	const length = 8
	for name, capacities := range map[string][3]int{
		"mutex":                   {1, 1, 1},
		"semaphore":               {2, 2, 2},
		"writer after readers":    {driver.Unlimited, driver.Unlimited, 1},
		"readers after a writer":  {1, driver.Unlimited, driver.Unlimited},
		"a capacity that changes": {2, 1, 3},
	} {
		t.Run(name, func(t *testing.T) {
			all, sequences := events(capacities), 0
			var extend func(sequence []event)
			extend = func(sequence []event) {
				w := new(world) // entries point to each other, so a world is replayed and not copied
				for i, e := range sequence {
					if !e.do(w) {
						return
					}
					if finding := w.check(); finding != "" {
						var names []string
						for _, e := range sequence[:i+1] {
							names = append(names, e.name)
						}
						t.Fatalf("after %v: %s", names, finding)
					}
				}
				sequences++
				if len(sequence) < length {
					for _, e := range all {
						extend(append(sequence, e))
					}
				}
			}
			extend(nil)
			t.Logf("%d sequences", sequences)
		})
	}
}
