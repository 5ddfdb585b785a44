package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/waiting"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestWhatAWaitInVainPrints(t *testing.T) {
	proc.CatchPipe() // signal handling must start outside the synctest bubble
	const gaveUp = `gave up on "c" after 2s: still held by ann for 2s; was 1st in the queue. exit 75`
	for _, test := range []struct {
		wait  time.Duration
		quiet bool
		code  int
		want  string
	}{
		{2 * time.Second, false, exitBusy, `pawl: waiting for "c", .* you are 1st of 1 waiting\n +give up: .*\n` + gaveUp},
		{2 * time.Second, true, exitBusy, gaveUp},
		{200 * time.Millisecond, false, 9, `gave up on "c" after 200ms: .* exit 9`},
		{2 * time.Second, false, exitOK, ""}, // no output, so cron sends no mail
	} {
		synctest.Test(t, func(t *testing.T) {
			target, _ := open.Parse("mem://")
			s := &store{Backend: memory.New(nil), target: target}
			if _, err := s.Acquire(t.Context(), driver.Claim{Key: "c", ID: "h", Label: "ann", Weight: 1, Capacity: 1, TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
			var said strings.Builder
			p := newProgram(nil, &said)
			p.printer.Quiet = test.quiet
			_, err := p.acquire(s, request{Request: waiting.Request{Keys: []string{"a", "c"}, Wait: test.wait}, conflict: test.code}, nil)
			if f := asFailure(err); f.code != test.code || !regexp.MustCompile("(?s)^"+test.want+"$").MatchString(said.String()+f.text) {
				t.Errorf("got %d and %q, want %+v", f.code, said.String()+f.text, test)
			}
			if state, err := s.Inspect(t.Context(), "a", driver.Query{Limit: 1, AllowStale: true}); err != nil || len(state.Holders) > 0 {
				t.Errorf("got %+v, %v, want the other lock free", state, err)
			}
		})
	}
}
