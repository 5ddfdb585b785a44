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

// A stage runs one scenario. It has the participants, records their events, and cleans up what the
// scenario started.
//
// On an unexpected error, its methods abort the scenario with a panic that run recovers. A script
// therefore needs no error handling, and reads as a plain sequence of events.
type stage struct {
	ctx     context.Context
	options Options
	began   time.Time // when the first event happened
	lanes   []lane
	report  Report
	clearUp []func() // cleanup functions, in the order of registration
}

// A lane is a participant in a scenario. The stage asks it for its state at each recorded event.
type lane interface {
	stand() ActorState
}

// An Event is a step of a scenario.
type Event struct {
	At   time.Duration `json:"-"`    // time since the first event
	Who  string        `json:"who"`  // the participant that acted or was affected
	Kind Kind          `json:"kind"` // used to detect anomalies
	Text string        `json:"text"` // a description that follows Who, to form a sentence
	All  []ActorState  `json:"all"`  // every participant's state right after the event, always in the same order
}

// A Kind classifies an event for the detection of anomalies.
type Kind string

// The kinds of events.
const (
	Note     Kind = "note"     // none of the others
	Granted  Kind = "granted"  // the store granted the lock to a client
	Held     Kind = "held"     // a client was told that another client holds the lock
	Refused  Kind = "refused"  // a client was told that the lock can't be granted to anyone right now
	Released Kind = "released" // a client is done with the lock
	Wrote    Kind = "wrote"    // the resource accepted a write
	Fenced   Kind = "fenced"   // the resource rejected a write
)

// An ActorState is the state of one participant at one moment.
type ActorState struct {
	Name string `json:"name"`
	Role Role   `json:"role"`

	Believes bool   `json:"believes,omitempty"` // for a client: it believes that it holds the lock
	Holder   string `json:"holder,omitempty"`   // for a store: who holds the lock; empty if nobody does
	Forever  bool   `json:"forever,omitempty"`  // for a store: the lock has no TTL
	Value    string `json:"value,omitempty"`    // for the resource: its current value

	Trouble Trouble `json:"trouble,omitempty"` // the fault that currently affects the participant
}

// A Role is the kind of a scenario's participant.
type Role string

// The roles.
const (
	Client   Role = "client"
	Store    Role = "store"
	Resource Role = "resource"
)

// A Trouble is a fault that keeps a participant from working normally.
type Trouble string

// The troubles.
const (
	Fine   Trouble = ""
	Dead   Trouble = "dead"   // the process has exited
	Frozen Trouble = "frozen" // the process is paused, and unaware of it
	CutOff Trouble = "cut off"
)

func newStage(ctx context.Context, s Scenario, o Options) *stage {
	return &stage{ctx: ctx, options: o, report: Report{Scenario: s, Servers: []string{}, Events: []Event{}}}
}

// run runs script. If a step aborts the scenario as skipped or failed, run recovers the panic and records
// the reason in the report.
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

// must aborts the scenario as failed if err is not nil.
func (s *stage) must(what string, err error) {
	if err == nil {
		return
	}
	if s.ctx.Err() != nil {
		err = context.Cause(s.ctx)
	}
	panic(failed{fmt.Errorf("%s: %w", what, err)})
}

// until calls the function done repeatedly until that returns true. It fails the scenario if the stage's
// context ends first. The argument what describes the awaited condition, for the error message.
func (s *stage) until(what string, done func() bool) {
	for !done() {
		select {
		case <-s.ctx.Done():
			s.must("wait until "+what, errors.New("it never happened"))
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// join adds a participant. The lanes are ordered by role: clients, then stores, then the resource.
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

// atEnd registers f to run when the scenario ends. As with defer, the last function registered runs
// first.
func (s *stage) atEnd(f func()) { s.clearUp = append(s.clearUp, f) }

// clear runs the functions that atEnd has registered.
func (s *stage) clear() {
	for _, f := range slices.Backward(s.clearUp) {
		f()
	}
	s.clearUp = nil
}
