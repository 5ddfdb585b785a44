//go:build unix

package lab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A stage is where a scenario is played: it has those who take part, writes down what
// they do, and clears away what was started for it.
//
// Its methods end the scenario when something goes wrong that is not in the script, by a
// panic that run catches, so that a script reads as what happens.
type stage struct {
	ctx     context.Context
	options Options
	began   time.Time // when the first event happened
	lanes   []lane
	report  Report
	clearUp []func() // in the order of starting
}

// A lane is one who takes part: it tells how it stands whenever something is written down.
type lane interface {
	stand() ActorState
}

// An Event is a step of a scenario.
type Event struct {
	At   time.Duration `json:"-"`    // since the first event
	Who  string        `json:"who"`  // did it, or had it happen
	Kind Kind          `json:"kind"` // for those who judge it
	Text string        `json:"text"` // in plain words, after Who
	All  []ActorState  `json:"all"`  // how all stood right after it, in an order that stays
}

// A Kind says what an event is to those who judge it.
type Kind string

// The kinds of events.
const (
	Note     Kind = "note"     // none of the others
	Granted  Kind = "granted"  // a client has the lock, says its store
	Held     Kind = "held"     // a client was told that another has it
	Refused  Kind = "refused"  // a client was told that nobody can have it now
	Released Kind = "released" // a client has no use for it any more
	Wrote    Kind = "wrote"    // the resource took a write
	Fenced   Kind = "fenced"   // the resource refused a write
)

// A ActorState is how one of those who take part stands at a moment.
type ActorState struct {
	Name string `json:"name"`
	Role Role   `json:"role"`

	Believes bool   `json:"believes,omitempty"` // of a client: that it holds the lock
	Holder   string `json:"holder,omitempty"`   // of a store: who holds the lock; empty if nobody does
	Forever  bool   `json:"forever,omitempty"`  // of a store: the lock has no TTL
	Value    string `json:"value,omitempty"`    // of the resource

	Trouble Trouble `json:"trouble,omitempty"` // that it is in
}

// A Role is what one is in a scenario.
type Role string

// The roles.
const (
	Client   Role = "client"
	Store    Role = "store"
	Resource Role = "resource"
)

// A Trouble is what keeps one from doing what it does.
type Trouble string

// The troubles.
const (
	Fine   Trouble = ""
	Dead   Trouble = "dead"   // the process has ended
	Frozen Trouble = "frozen" // the process is stopped, and does not know
	CutOff Trouble = "cut off"
)

func newStage(ctx context.Context, s Scenario, o Options) *stage {
	return &stage{ctx: ctx, options: o, report: Report{Scenario: s, Servers: []string{}, Events: []Event{}}}
}

// run plays a script until it ends, or one of its steps ends it.
func (s *stage) run(script func(*stage)) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case skipped:
			s.report.Skipped = plain.Text(r.why)
		case failed:
			s.report.Failure = plain.Text(r.err.Error())
		default:
			panic(r)
		}
	}()
	script(s)
}

type (
	skipped struct{ why string }
	failed  struct{ err error }
)

// must ends the scenario if err is not nil.
func (s *stage) must(what string, err error) {
	if err == nil {
		return
	}
	if s.ctx.Err() != nil {
		err = context.Cause(s.ctx)
	}
	panic(failed{fmt.Errorf("%s: %w", what, err)})
}

// until waits for done to say yes.
func (s *stage) until(what string, done func() bool) {
	for !done() {
		select {
		case <-s.ctx.Done():
			s.must("wait until "+what, errors.New("it never happened"))
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// join adds one who takes part. Clients stand before stores, and the resource last.
func (s *stage) join(l lane) {
	rank := func(l lane) int { return slices.Index([]Role{Client, Store, Resource}, l.stand().Role) }
	i := len(s.lanes)
	for i > 0 && rank(s.lanes[i-1]) > rank(l) {
		i--
	}
	s.lanes = slices.Insert(s.lanes, i, l)
}

// record writes down what happened to who, and how everybody stands now.
func (s *stage) record(who string, kind Kind, format string, args ...any) {
	if s.began.IsZero() {
		s.began = time.Now()
	}
	e := Event{At: time.Since(s.began), Who: who, Kind: kind, Text: fmt.Sprintf(format, args...)}
	for _, l := range s.lanes {
		e.All = append(e.All, l.stand())
	}
	s.report.Events = append(s.report.Events, e)
}

// atEnd has f called when the scenario is over, whatever was started later first.
func (s *stage) atEnd(f func()) { s.clearUp = append(s.clearUp, f) }

// clear ends all that was started.
func (s *stage) clear() {
	for _, f := range slices.Backward(s.clearUp) {
		f()
	}
	s.clearUp = nil
}
