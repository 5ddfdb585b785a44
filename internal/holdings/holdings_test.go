package holdings

import (
	"cmp"
	"encoding/json"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

const noLimit = time.Duration(math.MaxInt64)

// A tableStep is a step of own-holder.json, which explains the fields.
type tableStep struct {
	AtMs                                                    int
	Add, Remove, Shrink, Lose, Send, Confirm, Next, Renewed string

	Key, Claim, Request              string
	Weight, Units, PatienceMs, TTLMs int
	Capacity, WaitMs                 *int
	Resumes, Forced, Working         bool
	Result                           Renewal

	Rivals, Ask     []string
	MarginMs, ForMs int
	AskAgain        bool
	Do              Action
	Blocker         string
}

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func TestTheSharedCasesHold(t *testing.T) {
	var table struct {
		UsualAdd, UsualLose json.RawMessage
		Cases               []struct {
			Name, Only string
			Steps      []json.RawMessage
		}
	}
	data, err := os.ReadFile("../../clients/testdata/own-holder.json")
	if err = cmp.Or(err, json.Unmarshal(data, &table)); err != nil || len(table.Cases) == 0 {
		t.Fatalf("got %d cases and %v", len(table.Cases), err)
	}

	for _, c := range table.Cases {
		if c.Only != "" && c.Only != "go" {
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			p := player{entries: map[string]*Entry[string]{}, waits: map[string]*Wait[string]{}, doubts: map[string]Doubt{}}
			atMs := 0
			for _, text := range c.Steps {
				s := tableStep{AtMs: atMs}
				for _, fields := range []json.RawMessage{table.UsualAdd, table.UsualLose, text} {
					if err := json.Unmarshal(fields, &s); err != nil {
						t.Fatal(err)
					}
				}
				atMs = s.AtMs
				if got, ok := p.play(s); !ok {
					t.Fatalf("got %+v, want %s", got, text)
				}
			}
		})
	}
}

// A player is the client of one shared case. Its maps are by the name of a lease, and of a request.
type player struct {
	holdings Holdings[string]
	entries  map[string]*Entry[string]
	waits    map[string]*Wait[string]
	doubts   map[string]Doubt
}

func (p *player) play(s tableStep) (got any, ok bool) {
	switch {
	case s.Add != "":
		rivals := p.add(s)
		return rivals, slices.Equal(rivals, s.Rivals)
	case s.Remove != "":
		p.holdings.Remove(p.entries[s.Remove])
	case s.Shrink != "":
		p.holdings.Shrink(p.entries[s.Shrink], s.Units)
	case s.Lose != "":
		margin := p.holdings.Lose(p.entries[s.Lose], Loss{Forced: s.Forced, Working: s.Working, TTL: ms(s.TTLMs)})
		return margin, margin == ms(s.MarginMs)
	case s.Send != "":
		p.doubts[s.Request] = p.entries[s.Send].Doubt()
	case s.Confirm != "":
		again := p.entries[s.Confirm].Confirm(p.doubts[s.Request])
		return again, again == s.AskAgain
	case s.Next != "":
		step := p.waits[s.Next].Next(ms(s.AtMs))
		return step, step.Do == s.Do && step.Blocker == s.Blocker && step.For == ms(s.ForMs) && slices.Equal(step.Ask, s.Ask)
	case s.Renewed != "":
		action := p.waits[s.Renewed].Renewed(s.Result)
		return action, action == s.Do
	default:
		return "an unknown step", false
	}
	return nil, true
}

func (p *player) add(s tableStep) (names []string) {
	claim := driver.Claim{Key: s.Key, ID: cmp.Or(s.Claim, s.Add), Weight: s.Weight, Capacity: driver.Unlimited}
	if s.Capacity != nil {
		claim.Capacity = *s.Capacity
	}
	caller := Caller{Wait: noLimit, Patience: ms(s.PatienceMs), Resumes: s.Resumes}
	if s.WaitMs != nil {
		caller.Wait = ms(*s.WaitMs)
	}

	e := new(Entry[string])
	rivals := p.holdings.Add(e, s.Add, &claim)
	p.entries[s.Add] = e
	p.waits[s.Add] = NewWait(e, rivals, caller, ms(s.AtMs))
	for _, r := range rivals {
		names = append(names, r.entry.lease)
	}
	return names
}
