package doctor

import (
	"fmt"
)

// An Answer says whether something holds.
type Answer string

// The answers.
const (
	Yes    Answer = "yes"
	No     Answer = "no"
	Unsure Answer = "unknown" // the store does not tell what it depends on
	Never  Answer = "-"       // it can't happen here
)

// A Cell is an answer and its reason.
type Cell struct {
	Answer Answer `json:"answer"`
	Why    string `json:"why,omitempty"`
}

// Holds is a yes.
func Holds(why string) Cell { return Cell{Yes, why} }

// Breaks is a no.
func Breaks(why string) Cell { return Cell{No, why} }

// Impossible is for what can't happen.
func Impossible(why string) Cell { return Cell{Never, why} }

// A Guarantee is what is left of a lock when something goes wrong.
type Guarantee struct {
	Fault     Fault `json:"fault"`
	Exclusion Cell  `json:"exclusion"` // no two work at once
	Fencing   Cell  `json:"fencing"`   // tokens rise, so that a resource which checks them refuses whoever has lost the lock
	Liveness  Cell  `json:"liveness"`  // the lock can be had again
}

// A Fault is something that goes wrong.
type Fault string

// The faults, in the order of the table.
const (
	Pause     Fault = "pause"      // a holder is stopped for longer than its lease, and goes on
	ClockJump Fault = "clock-jump" // the clock of a server is set
	Restart   Fault = "restart"    // a server dies and comes back with what is on its disk
	Failover  Fault = "failover"   // a server is gone for good, and another takes its place
	Partition Fault = "partition"  // some clients or servers can't reach the others
)

// String returns f as the first column of the table has it.
func (f Fault) String() string {
	switch f {
	case Pause:
		return "a holder is paused past its lease"
	case ClockJump:
		return "a server's clock jumps"
	case Restart:
		return "a server restarts"
	case Failover:
		return "a server fails permanently"
	default:
		return "the network is partitioned"
	}
}

// paused is the same for all stores: nobody can tell a process that does not run.
func paused() Guarantee {
	return Guarantee{
		Pause,
		Breaks("a paused holder can't notice that its lease has expired: make the resource check tokens"),
		Holds("if the resource checks tokens"),
		Holds("when the TTL expires"),
	}
}

// Promises are what --require can ask for.
type Promises struct {
	Exclusive Cell `json:"exclusive"`
	Fencing   Cell `json:"fencing"`
	Durable   Cell `json:"durable"`
	Fair      Cell `json:"fair"`
	Quorum    Cell `json:"quorum"`
}

// Of returns the promise of that name.
func (p Promises) Of(name string) Cell {
	switch name {
	case "exclusive":
		return p.Exclusive
	case "fencing":
		return p.Fencing
	case "durable":
		return p.Durable
	case "fair":
		return p.Fair
	case "quorum":
		return p.Quorum
	}
	return Cell{Unsure, "unknown guarantee"}
}

// Doubt records that exclusion depends on a server or setting that could not be examined.
func (e *Exam) Doubt(why string) { e.LimitExclusion(Cell{Unsure, why}) }

// LimitExclusion makes c the best answer that [Exam.Conclude] gives for exclusion in a failover or a partition.
func (e *Exam) LimitExclusion(c Cell) { e.limit = e.limit.atMost(c) }

// atMost returns limit if that is a worse answer than c, and otherwise c.
func (c Cell) atMost(limit Cell) Cell {
	severity := map[Answer]int{Unsure: 1, No: 2}
	if severity[limit.Answer] > severity[c.Answer] {
		return limit
	}
	return c
}

// FairOrder explains the promise fair.
const FairOrder = "FIFO, except for shares that fit together"

// Conclude makes the table. Its first row is that of a pause. The store counts as
// exclusive and fencing if the other rows say so. Two rows don't count: no store can help
// a pause, and the operators are responsible for the clocks.
func (e *Exam) Conclude(rest [4]Guarantee, durable, fair, quorum Cell) {
	table := append([]Guarantee{paused()}, rest[:]...)
	for i, g := range table {
		if g.Fault == Failover || g.Fault == Partition {
			table[i].Exclusion = g.Exclusion.atMost(e.limit)
		}
	}
	e.Report.Guarantees = table
	p := Promises{Exclusive: Holds(""), Fencing: Holds(""), Durable: durable, Fair: fair, Quorum: quorum}
	for _, g := range table {
		if g.Fault != Pause && g.Fault != ClockJump {
			p.Exclusive = worse(p.Exclusive, g.Exclusion, g.Fault)
		}
		p.Fencing = worse(p.Fencing, g.Fencing, g.Fault)
	}
	e.Report.Promises = p
}

// worse returns what is left of a promise that had been so when f has been looked at.
func worse(so, now Cell, f Fault) Cell {
	becomesNo := now.Answer == No && so.Answer != No
	becomesUnsure := now.Answer == Unsure && so.Answer == Yes
	if becomesNo || becomesUnsure {
		return Cell{now.Answer, fmt.Sprintf("if %v: %s", f, now.Why)}
	}
	return so
}
