//go:build linux

package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/test/partitions/journal"
)

// soundOutcome has two clients that take turns every second, through a fault from 10 s to 60 s.
func soundOutcome() outcome {
	o := outcome{clients: []string{"a", "b"}}
	o.episodes = []episode{{fault{name: "split", scope: oneServer}, []string{"a"}, 10 * time.Second, 60 * time.Second, 70 * time.Second}}
	for i := range 100 {
		client, at := o.clients[i%2], time.Duration(i)*time.Second
		o.addHold(client, journal.Contended, uint64(10*i+10), at)
		o.addHold(client, fmt.Sprint(journal.Fresh, "/", i), 1, at)
	}
	return o
}

func (o *outcome) addHold(client, key string, token uint64, at time.Duration) {
	o.events = append(o.events,
		journal.Event{At: at, Client: client, Key: key, Kind: journal.Granted, Token: token},
		journal.Event{At: at + 300*time.Millisecond, Client: client, Key: key, Kind: journal.Holding, Token: token})
}

func TestEachKindOfFailureIsFound(t *testing.T) {
	rival := func(token uint64, millis time.Duration) func(*outcome) {
		return func(o *outcome) { o.addHold("c", journal.Contended, token, millis*time.Millisecond) }
	}
	idle := func(client, use string, from, until time.Duration) func(*outcome) {
		return func(o *outcome) {
			o.events = slices.DeleteFunc(o.events, func(e journal.Event) bool {
				return e.Client == client && strings.HasPrefix(e.Key, use) && from*time.Second <= e.At && e.At < until*time.Second
			})
		}
	}
	rejected := func(key string) func(*outcome) {
		return func(o *outcome) { o.events = append(o.events, journal.Event{Key: key, Kind: journal.Rejected}) }
	}
	for _, c := range []struct {
		name   string
		store  store
		change func(*outcome)
		want   string // empty if the run passes
	}{
		{"a hold between two others", etcd(), rival(215, 20500), ""},
		{"an overlap", etcd(), rival(215, 20200), history.NoOverlap},
		{"a falling token", etcd(), rival(205, 20500), history.TokenOrder},
		{"a repeated token", etcd(), rival(210, 20500), history.DistinctTokens},
		{"an overlap in a cluster failover", cluster(), rival(215, 20200), ""},
		{"a falling token in a cluster failover", cluster(), rival(205, 20500), history.TokenOrder},
		{"an overlap in a healthy cluster", cluster(), rival(815, 80200), history.NoOverlap},
		{"a control with an overlap", sentinelControl(), rival(215, 20200), ""},
		{"a control without one", sentinelControl(), rival(215, 20500), "the control had no overlap"},
		{"a slow failover", etcd(), idle("a", "", 10, 40), ""},
		{"no fresh key with the majority", etcd(), idle("a", journal.Fresh, 13, 60), "a (fresh) was shut out"},
		{"no contended key with the majority", etcd(), idle("a", journal.Contended, 10, 58), "a (contended) was shut out"},
		{"no lock with the minority", etcd(), idle("b", "", 10, 60), ""},
		{"no lock after the fault", etcd(), idle("b", journal.Fresh, 10, 80), "b (fresh) did not recover"},
		{"contention", etcd(), rejected(journal.Contended), ""},
		{"a free key that is held", etcd(), rejected("fresh/a/1"), "a free key was reported as held"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := soundOutcome()
			o.store = c.store
			c.change(&o)
			if err := o.check(); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestTheReportHasTheSlowestClient(t *testing.T) {
	got := strings.Join(strings.Fields(soundOutcome().report()), " ")
	if want := "split 2.0 s a 2.0 s a 1.0 s b 1.0 s b 1.0 0 200 holds, 0 overlaps"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end with %q", got, want)
	}
}

func TestTheSeedOrdersTheFaults(t *testing.T) {
	order := func(seed uint64) string { return fmt.Sprint(plan(etcd(), nil, rand.New(rand.NewPCG(seed, 0)))) }
	if first, again, other := order(1), order(1), order(2); first != again || first == other {
		t.Errorf("got %s and %s for one seed, and %s for another", first, again, other)
	}
}

func TestALineIsReadOnceItIsComplete(t *testing.T) {
	file := bytes.NewBufferString(`{"token":1}` + "\n" + `{"tok`)
	r := journal.NewReader(file)
	for _, want := range [][]journal.Event{{{Token: 1}}, {{Token: 1}, {Token: 2}}} {
		if got, err := r.Events(); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v and %v, want %v", got, err, want)
		}
		file.WriteString(`en":2}` + "\n")
	}
}
