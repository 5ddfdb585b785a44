package world

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
)

// The properties that each world is checked for.
const (
	P1 = "P1" // no two leases have the same token
	P2 = "P2" // a lease that was granted before another was asked for has the smaller token
	P3 = "P3" // tokens rise in the order of the grants at each node, and with sound clocks in the order of the leases
	P4 = "P4" // no two leases are valid at the same time
	P5 = "P5" // the tokens that a resource accepts never decrease, and each belongs to one holder
	P6 = "P6" // a lease that was lost is never valid again
	P7 = "P7" // a request about one hold never touches another, and only a rejoin before its release brings it back
	P8 = "P8" // a quorum renews no lease after it has granted a higher token
	P9 = "P9" // a quorum frees no node of a grant until the holder releases it
	L1 = "L1" // each client gets the key soon after the faults have ended
)

// A Violation describes how a property was broken.
type Violation struct{ Property, What string }

// String implements fmt.Stringer.
func (v Violation) String() string { return v.Property + ": " + v.What }

// A Report is the result of simulating a world.
type Report struct {
	Config     Config
	Holds      int // leases that clients acquired
	Confirmed  int // quorum grants that needed a second round
	Rejoins    int // holds that a node has taken back
	Inherited  int // grants of a claim that a stand-in first requested for another call
	Messages   int
	Writes     int // writes that the resource accepted
	Refused    int // writes that the resource rejected
	Violations []Violation
	Trace      []string
}

// check looks at the whole run, and reports it. P6 to P9 were checked as it went.
func (w *World) check() *Report {
	names := map[string]string{
		history.DistinctTokens: P1, history.TokenOrder: P2, history.NoOverlap: P4, history.FencedWrites: P5,
	}
	for _, v := range w.history.Check() {
		if p := names[v.Property]; p != P4 || w.cfg.sound() {
			w.violateAt(w.when(v), p, "%s", v.What)
		}
	}
	w.checkOrder()
	holds, writes := w.history.Record()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.report.Holds, w.report.Messages = len(holds), int(w.sent.Load())
	w.report.Rejoins = int(w.rejoins.Load())
	for _, x := range writes {
		if x.Accepted {
			w.report.Writes++
		} else {
			w.report.Refused++
		}
	}
	slices.SortStableFunc(w.lines, line.compare)
	for _, l := range w.lines {
		w.report.Trace = append(w.report.Trace, l.String())
	}
	return &w.report
}

// checkSequence looks for P3 when an exclusive lease begins.
func (w *World) checkSequence(token uint64) {
	if last := w.last.Swap(token); token < last && w.cfg.sound() {
		w.violate(P3, "a lease with %s follows one with %s", w.token(token), w.token(last))
	}
}

// checkOrder checks P3 for each server. It takes the server's grants in order, and compares the tokens
// of the leases that each grant supports: those whose token the server issued, or raised its counter
// to.
func (w *World) checkOrder() {
	tokens := make(map[string][]uint64) // by claim ID, which leases share after a hand-over
	w.mu.Lock()
	for _, l := range w.leases {
		tokens[l.lease.ID()] = append(tokens[l.lease.ID()], l.lease.Token().Number)
	}
	w.mu.Unlock()
	for _, s := range w.servers {
		s.mu.Lock()
		last, whose := uint64(0), ""
		for _, g := range s.grants {
			claim, _, _ := strings.Cut(g.id, "~")
			for _, t := range tokens[claim] {
				if g.value != t && (g.floor < t || g.value > t) {
					continue
				}
				if t < last {
					w.violateAt(g.at, P3, "%s granted %s after %s, and the tokens are %s and %s", s.name, w.short(g.id), w.short(whose), w.token(t), w.token(last))
				}
				last, whose = t, g.id
			}
		}
		s.mu.Unlock()
	}
}

// Failed describes the violations, and the events that led to the first one. It returns "" if there
// are none.
func (r *Report) Failed() string {
	if len(r.Violations) == 0 {
		return ""
	}
	var s strings.Builder
	fmt.Fprintf(&s, "seed %d, %d servers, %d clients, faults %+v:\n", r.Config.Seed, r.Config.Nodes, r.Config.Clients, r.Config.Faults)
	for i, v := range r.Violations {
		if i == 5 {
			fmt.Fprintf(&s, "\t… and %d more\n", len(r.Violations)-i)
			break
		}
		fmt.Fprintf(&s, "\t%v\n", v)
	}
	for _, l := range r.excerpt() {
		s.WriteString(l + "\n")
	}
	return s.String()
}

// excerpt returns the part of the trace that ends with the first violation, and begins two grants
// before it.
func (r *Report) excerpt() []string {
	first := slices.IndexFunc(r.Trace, func(l string) bool { return strings.Contains(l, broken) })
	from := first
	for holds := 0; from > 0 && holds < 2; from-- {
		if strings.Contains(r.Trace[from-1], holding) {
			holds++
		}
	}
	return r.Trace[max(0, from) : first+1]
}

const (
	broken  = "!!!" // replaces the actor's name in a trace line that reports a violation
	wanting = "wants the key"
	holding = "HOLDS the key"
	leaving = "lets go"
)

// A line is one event in the trace.
type line struct {
	at        time.Duration
	who, what string
}

func (l line) compare(o line) int {
	switch {
	case l.at != o.at:
		return cmp.Compare(l.at, o.at)
	case l.who != o.who && l.who == broken:
		return 1 // a violation follows the events that caused it
	case l.who != o.who && o.who == broken:
		return -1
	}
	return cmp.Or(strings.Compare(l.who, o.who), cmp.Compare(l.rank(), o.rank()), strings.Compare(l.what, o.what))
}

// rank orders the simultaneous events of one client: first its decisions, then its requests, then
// everything else.
func (l line) rank() int {
	switch {
	case strings.HasPrefix(l.what, wanting), strings.HasPrefix(l.what, leaving):
		return 0
	case strings.HasPrefix(l.what, "→"):
		return 1
	}
	return 2
}

// String formats l, with its time in milliseconds for readability.
func (l line) String() string {
	return fmt.Sprintf("%8.1fms  %-3s %s", float64(l.at.Microseconds())/1000, l.who, l.what)
}

// tell adds a line to the trace.
func (w *World) tell(who, format string, args ...any) {
	if !w.cfg.Trace {
		return
	}
	l := line{w.now(), who, fmt.Sprintf(format, args...)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, l)
}

func (w *World) violate(property, format string, args ...any) {
	w.violateAt(w.now(), property, format, args...)
}

func (w *World) violateAt(at time.Duration, property, format string, args ...any) {
	v := Violation{Property: property, What: fmt.Sprintf(format, args...)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.report.Violations = append(w.report.Violations, v)
	w.lines = append(w.lines, line{at, broken, v.String()})
}

// when returns the time of a violation, which is the time of the last hold or write involved in it.
func (w *World) when(v history.Violation) (at time.Duration) {
	for _, h := range v.Holds {
		at = max(at, h.Answered.Sub(w.start))
	}
	for _, x := range v.Writes {
		at = max(at, x.At.Sub(w.start))
	}
	return at
}

// said formats a server's response for the trace.
func (w *World) said(a answer) string {
	switch {
	case a.err == nil && a.grant.Token != 0:
		return "yes, " + w.token(a.grant.Token)
	case a.err == nil:
		return "yes"
	}
	var held *driver.HeldError
	if errors.As(a.err, &held) {
		return "no, " + w.short(held.Holder.ID) + " has it"
	}
	return "no, " + strings.TrimPrefix(a.err.Error(), driver.ErrRefused.Error()+": ")
}
