package doctor

import (
	"fmt"
)

// An Answer says whether a guarantee holds.
type Answer string

// The answers.
const (
	Yes    Answer = "yes"
	No     Answer = "no"
	Unsure Answer = "unknown" // the answer depends on something that the store does not reveal
	Never  Answer = "-"       // the fault can't occur on this store
)

// A Cell is an answer and its reason.
type Cell struct {
	Answer Answer `json:"answer"`
	Why    string `json:"why,omitempty"`
}

// Holds returns a cell with the answer Yes.
func Holds(why string) Cell { return Cell{Yes, why} }

// Breaks returns a cell with the answer No.
func Breaks(why string) Cell { return Cell{No, why} }

// Impossible returns the cell for a fault that can't occur.
func Impossible(why string) Cell { return Cell{Never, why} }

// A Guarantee is a row of the report's table: which properties of a lock survive one fault.
type Guarantee struct {
	Fault     Fault `json:"fault"`
	Exclusion Cell  `json:"exclusion"` // no two holders work concurrently
	Fencing   Cell  `json:"fencing"`   // tokens keep increasing, so a resource that checks them rejects a former holder
	Liveness  Cell  `json:"liveness"`  // the lock can be acquired again
}

// A Fault is a kind of failure that a lock may have to survive.
type Fault string

// The faults, in the order of the table.
const (
	Pause     Fault = "pause"      // a holder is paused for longer than its lease, and then continues
	ClockJump Fault = "clock-jump" // a server's clock jumps
	Restart   Fault = "restart"    // a server crashes, and restarts with the data on its disk
	Failover  Fault = "failover"   // a server fails permanently, and another replaces it
	Partition Fault = "partition"  // some clients or servers can't reach the others
)

// String returns the description of f for the table's first column.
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

// paused returns the row for Pause. It is the same for all stores, because none can notify a paused
// process.
func paused() Guarantee {
	return Guarantee{
		Pause,
		Breaks("a paused holder can't notice that its lease has expired: make the resource check tokens"),
		Holds("if the resource checks tokens"),
		Holds("when the TTL expires"),
	}
}

// Promises are the guarantees that --require can ask for.
type Promises struct {
	Exclusive Cell `json:"exclusive"`
	Fencing   Cell `json:"fencing"`
	Durable   Cell `json:"durable"`
	Fair      Cell `json:"fair"`
	Quorum    Cell `json:"quorum"`
}

// Of returns the cell for the named guarantee. The names are those that the flag --require accepts.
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

// Conclude builds the report's table of guarantees, which has one row for each fault: the row for
// Pause, and then the rows in the argument rest.
//
// It also derives the report's Promises from that table. The promises Exclusive and Fencing each get
// the worst answer in their column. Exclusive ignores two rows: Pause, because no store can protect
// against a paused holder, and ClockJump, because the operators are responsible for the clocks.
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

// worse returns the worse of two cells: No is worse than Unsure, which is worse than Yes. The argument so
// is a promise's worst cell so far, and the argument now is the cell for fault f. If the latter is worse,
// the result's reason also names f.
func worse(so, now Cell, f Fault) Cell {
	becomesNo := now.Answer == No && so.Answer != No
	becomesUnsure := now.Answer == Unsure && so.Answer == Yes
	if becomesNo || becomesUnsure {
		return Cell{now.Answer, fmt.Sprintf("if %v: %s", f, now.Why)}
	}
	return so
}
