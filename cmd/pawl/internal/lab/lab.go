//go:build unix

// Package lab demonstrates how distributed locks fail. It runs each scenario against real servers, which
// it starts on the loopback interface and stops when the scenario ends.
//
// A scenario is a script. Each step waits for a response from a store, not for a fixed time, so the
// scenario has the same outcome on a busy machine. The script does not evaluate that outcome. It only
// records three things for each step: the clients that believe that they hold the lock, the holder
// according to the store, and the writes that the resource accepted. The lab then searches that record
// for anomalies, such as two holders or a lost update: see [Anomaly].
package lab

import (
	"context"
	"slices"
	"time"
)

// A Scenario is a scripted failure that a lock is exposed to.
type Scenario struct {
	Name      string    `json:"name"`      // a short, stable identifier
	Title     string    `json:"title"`     // a one-line description
	Store     string    `json:"store"`     // the kind of store that it needs
	Guarantee string    `json:"guarantee"` // that it shows, a heading of docs/reference/guarantees.md
	Predicted []Anomaly `json:"predicted"` // the expected anomalies; empty if nothing should go wrong

	play func(*stage)
}

// Scenarios returns all scenarios, in the recommended reading order.
func Scenarios() []Scenario {
	all := slices.Concat(expiry(), releases(), deaths(), failovers(), majorities(), clockSteps(), pauses())
	for i := range all {
		all[i].Predicted = append([]Anomaly{}, all[i].Predicted...) // not nil, so that JSON has [] instead of null
	}
	return all
}

// Find returns the scenario of that name.
func Find(name string) (Scenario, bool) {
	all := Scenarios()
	i := slices.IndexFunc(all, func(s Scenario) bool { return s.Name == name })
	if i < 0 {
		return Scenario{}, false
	}
	return all[i], true
}

// A Report is the outcome of playing a scenario.
type Report struct {
	Scenario
	Servers  []string      `json:"servers"`           // the servers it was played on
	Skipped  string        `json:"skipped,omitempty"` // why it was not played; empty if it was
	Failure  string        `json:"failure,omitempty"` // why it did not finish; empty if it did
	Events   []Event       `json:"events"`
	Observed []Observation `json:"observed"`
}

// AsPredicted reports whether the scenario finished, and showed exactly the predicted anomalies.
func (r Report) AsPredicted() bool {
	if r.Skipped != "" || r.Failure != "" {
		return false
	}
	var observed []Anomaly
	for _, o := range r.Observed {
		observed = append(observed, o.Anomaly)
	}
	return slices.Equal(slices.Sorted(slices.Values(r.Predicted)), slices.Sorted(slices.Values(observed)))
}

// patience is the timeout for a whole scenario. On an idle machine, none needs a tenth of it.
const patience = 90 * time.Second

// Options configure [Play].
type Options struct {
	// Client is the command line of a program that passes any further arguments to [RunClient]. Play
	// starts it for each client that must be paused or killed.
	Client []string

	// Over is called when the scenario has finished, while its servers are still running. It may be
	// nil.
	Over func(Report)
}

// Play plays s, and stops everything that it has started before it returns. If ctx is done first, it
// stops early and reports a failure.
func Play(ctx context.Context, s Scenario, o Options) Report {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	st := newStage(ctx, s, o)
	defer st.clear()
	st.run(s.play)
	st.report.Observed = judge(st.report.Events)
	if o.Over != nil {
		o.Over(st.report)
	}
	return st.report
}
