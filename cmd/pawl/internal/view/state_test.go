package view

import (
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/handle"
)

func TestStateSaysOnlyWhatIsKnown(t *testing.T) {
	for _, test := range []struct{ label, want, not string }{
		{"u@h:1 cmd=x", "running x", "may have ended"},
		{"u@h:1 every=1h cmd=x", "once per 1h", "running"},
		{"u@h:1 every=1h cmd=x", "may have ended", "not renewed"},
		{"u@h:1 min-hold=1h cmd=x", "may have ended", "running"},
		{"u\u202e@h:1 cmd=\u202e", `u\u202e`, "\u202e"},
		{"\x1b[2J", `\x1b`, "\x1b"},
	} {
		var h pawl.Holder
		h.Held, h.Label, h.TTL, h.Age, h.Left = true, test.label, time.Hour, 59*time.Minute, time.Minute
		got := string(State("k", pawl.State{Holders: []pawl.Holder{h}}))
		if !strings.Contains(got, test.want) || strings.Contains(got, test.not) {
			t.Errorf("%q: got %q, want %q and no %q", test.label, got, test.want, test.not)
		}
	}
}

func TestAOnceOverHTTPIsNotTakenForACrash(t *testing.T) {
	var h pawl.Holder
	h.ID = "h:1/" + strings.Repeat("a", 32) + "." + handle.OnceMark + "7"
	h.Held, h.TTL, h.Age, h.Left = true, time.Hour, 59*time.Minute, time.Minute
	if got := Lease(h); !strings.Contains(got, "may have ended") {
		t.Errorf("got %q, want that it may have ended", got)
	}
}
