package console

import (
	"strings"
	"testing"
)

func TestQuietSilencesOnlyNotes(t *testing.T) {
	for quiet, want := range map[bool]string{
		false: "pawl: failed\n      why\npawl: waiting\n",
		true:  "pawl: failed\n      why\n",
	} {
		var said strings.Builder
		p := &Printer{Err: &said, Style: Style{Color: "never"}, Quiet: quiet}
		p.Say("failed")
		p.More("why")
		p.Note("waiting")
		if said.String() != want {
			t.Errorf("quiet=%t: got %q, want %q", quiet, &said, want)
		}
	}
}

func TestTheLoggerObeysTheFlags(t *testing.T) {
	for _, test := range []struct {
		name    string
		printer Printer
		lines   int
		start   string
	}{
		{"default", Printer{}, 2, "time="},
		{"quiet", Printer{Quiet: true}, 1, "time="},
		{"verbose, as JSON", Printer{Verbose: true, Style: Style{LogFormat: "json"}}, 3, "{"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var said strings.Builder
			test.printer.Err = &said
			log := test.printer.Logger()
			log.Debug("a")
			log.Info("b")
			log.Error("c")
			if got := said.String(); strings.Count(got, "\n") != test.lines || !strings.HasPrefix(got, test.start) {
				t.Errorf("got %q, want %d lines that begin with %q", got, test.lines, test.start)
			}
		})
	}
}
