//go:build unix

package lab

import (
	"slices"
	"testing"
)

// at returns an event of the actor who. After it, the clients in believe ("A", "B" or "AB") believe
// that they hold the lock, and the store names holder as its holder.
func at(who string, kind Kind, believe, holder string, dead ...string) Event {
	e := Event{Who: who, Kind: kind}
	for _, name := range []string{"A", "B"} {
		s := ActorState{Name: name, Role: Client, Believes: slices.Contains([]string{name, "AB"}, believe)}
		if slices.Contains(dead, name) {
			s.Trouble = Dead
		}
		e.All = append(e.All, s)
	}
	return Event{Who: e.Who, Kind: kind, All: append(e.All, ActorState{Name: "redis", Role: Store, Holder: holder, Forever: len(dead) > 0})}
}

func TestWhatGoesWrongIsFoundInTheRecord(t *testing.T) {
	for _, test := range []struct {
		name   string
		events []Event
		want   []Observation // without their texts
	}{
		{"nothing", nil, nil},
		{"one after the other", []Event{
			at("A", Granted, "A", "A"), at("A", Wrote, "A", "A"), at("A", Released, "", ""), at("B", Granted, "B", "B"), at("B", Wrote, "B", "B"),
		}, nil},
		{"two at once", []Event{at("A", Granted, "A", "A"), at("B", Granted, "AB", "B")}, []Observation{{TwoHolders, 1, ""}}},
		{"a late write", []Event{
			at("A", Granted, "A", "A"), at("A", Wrote, "A", "A"), at("redis", Note, "", ""), at("B", Granted, "B", "B"), at("B", Wrote, "B", "B"), at("A", Wrote, "B", "B"),
		}, []Observation{{LostUpdate, 5, ""}}},
		{"a late write before the next holder's", []Event{
			at("A", Granted, "A", "A"), at("redis", Note, "", ""), at("B", Granted, "B", "B"), at("A", Wrote, "B", "B"), at("B", Wrote, "B", "B"),
		}, nil},
		{"a write of one who holds again", []Event{
			at("A", Granted, "A", "A"), at("A", Released, "", ""), at("B", Granted, "B", "B"), at("B", Wrote, "B", "B"), at("B", Released, "", ""), at("A", Granted, "A", "A"), at("A", Wrote, "A", "A"),
		}, nil},
		{"a late write that is refused", []Event{
			at("A", Granted, "A", "A"), at("redis", Note, "", ""), at("B", Granted, "B", "B"), at("B", Wrote, "B", "B"), at("A", Fenced, "B", "B"),
		}, []Observation{{StaleRefused, 4, ""}}},
		{"a holder whose write is refused", []Event{at("A", Granted, "A", "A"), at("A", Fenced, "A", "A")}, nil},
		{"another's lock is freed", []Event{at("B", Granted, "B", "B"), at("A", Released, "B", "")}, []Observation{{WrongRelease, 1, ""}}},
		{"a lock expires", []Event{at("B", Granted, "B", "B"), at("redis", Note, "B", "")}, nil},
		{"the dead hold for ever", []Event{at("A", Granted, "A", "A"), at("A", Note, "", "A", "A")}, []Observation{{HeldForEver, 1, ""}}},
		{"the dead are another", []Event{at("A", Granted, "A", "A"), at("B", Note, "A", "A", "B")}, nil},
		{"a free lock is refused", []Event{at("A", Refused, "", "")}, []Observation{{Unavailable, 0, ""}}},
	} {
		got := judge(test.events)
		for i := range got {
			got[i].Text = ""
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestWhatWasPredictedHasToBeAll(t *testing.T) {
	two, lost := Observation{Anomaly: TwoHolders}, Observation{Anomaly: LostUpdate}
	for _, test := range []struct {
		r    Report
		want bool
	}{
		{Report{}, true},
		{Report{Scenario: Scenario{Predicted: []Anomaly{LostUpdate, TwoHolders}}, Observed: []Observation{two, lost}}, true},
		{Report{Scenario: Scenario{Predicted: []Anomaly{LostUpdate, TwoHolders}}, Observed: []Observation{two}}, false},
		{Report{Scenario: Scenario{Predicted: []Anomaly{TwoHolders}}, Observed: []Observation{two, lost}}, false},
		{Report{Skipped: "no server"}, false},
		{Report{Failure: "stopped"}, false},
	} {
		if got := test.r.AsPredicted(); got != test.want {
			t.Errorf("%v, observed %v, skipped %q, failure %q: got as predicted %v, want %v",
				test.r.Predicted, test.r.Observed, test.r.Skipped, test.r.Failure, got, test.want)
		}
	}
}
