package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/cmd/pawl/internal/supervise"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
)

func TestErrorsOfAStoreHaveTheirCode(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	for _, test := range []struct {
		err    error
		code   int
		reason string
	}{
		{refused, exitUnreachable, "connection refused"},
		{fmt.Errorf("%w: %w", driver.ErrRefused, refused), exitUnreachable, "connection refused"},
		{fmt.Errorf("renew.lua: %w", os.ErrDeadlineExceeded), exitUnreachable, "i/o timeout"},
		{context.DeadlineExceeded, exitUnreachable, "no response in time"},
		{io.EOF, exitUnreachable, "EOF"},
		{fmt.Errorf("%w: LOADING the data set", driver.ErrRefused), exitUnreachable, "LOADING the data set"},
		{&pawl.Error{Op: "acquire", Key: "k", Backend: "redis", Err: fmt.Errorf("%w: NOAUTH Authentication required.", driver.ErrRefused)}, exitDenied, "NOAUTH Authentication required: put the password in a file, and pass that file with --password-file or PAWL_PASSWORD_FILE"},
		{errors.New("NOPERM no permission"), exitDenied, "NOPERM no permission"},
		{&os.PathError{Op: "open", Path: "/x", Err: syscall.EACCES}, exitDenied, "open /x: permission denied"},
		{&pawl.LostError{Reason: driver.Stolen}, exitLost, "lost: stolen"},
		{&pawl.HeldError{}, exitBusy, "held by another"},
		{&driver.FieldError{Field: "TTL", Why: "is 1ms"}, exitUsage, "--ttl is 1ms"},
		{driver.ErrUnsupported, exitConfig, driver.ErrUnsupported.Error()},
	} {
		if got := classify(test.err); got != test.code {
			t.Errorf("classify(%v): got %d, want %d", test.err, got, test.code)
		}
		if got := storeerror.Reason(test.err); got != test.reason {
			t.Errorf("reason(%v): got %q, want %q", test.err, got, test.reason)
		}
	}
}

// A panic exits with the code for an internal error. Go's default of 2 could be mistaken for the
// command's exit code.
func TestPanicIsAnInternalError(t *testing.T) {
	var text strings.Builder
	p := newProgram(panicWriter{}, &text)
	if got := p.execute([]string{"version"}); got != exitInternal {
		t.Errorf("got exit code %d, want %d", got, exitInternal)
	}
	if !strings.Contains(text.String(), "pawl: internal error: written to\n") {
		t.Errorf("got %q on standard error, want the panic told", text.String())
	}
}

func TestAnInternalErrorFollowsTheLogFormat(t *testing.T) {
	var text strings.Builder
	p := newProgram(panicWriter{}, &text)
	p.execute([]string{"version", "--log-format", "json"})

	var line struct{ Message string }
	if err := json.Unmarshal([]byte(text.String()), &line); err != nil || !strings.HasPrefix(line.Message, "internal error: written to") {
		t.Errorf("got %q, want the panic in one JSON message", text.String())
	}
}

type panicWriter struct{}

func (panicWriter) Write([]byte) (int, error) { panic("written to") }

func TestOutputThatCannotBeWrittenIsAFailure(t *testing.T) {
	for _, test := range []struct {
		err  error
		want int
	}{
		{syscall.ENOSPC, exitInternal},
		{syscall.EPIPE, exitOK},
	} {
		p := newProgram(failingWriter{test.err}, io.Discard)
		if got := p.execute([]string{"version", "--json"}); got != test.want {
			t.Errorf("%v: got exit code %d, want %d", test.err, got, test.want)
		}
	}
}

type failingWriter struct{ err error }

func (w failingWriter) Write([]byte) (int, error) { return 0, w.err }

func TestDurations(t *testing.T) {
	for _, test := range []struct {
		in   string
		want time.Duration
	}{
		{"30s", 30 * time.Second},
		{"1h30m", 90 * time.Minute},
		{"0", 0},
		{"1d", 24 * time.Hour},
		{"2d4h", 52 * time.Hour},
		{" 1.5d\r", 36 * time.Hour},
		{"5", 5 * time.Second},
		{"0.25", 250 * time.Millisecond},
		{"1e2", 100 * time.Second},
	} {
		if got, err := parseDuration(test.in); err != nil || got != test.want {
			t.Errorf("parseDuration(%q): got %v, %v, want %v", test.in, got, err, test.want)
		}
	}
	for _, in := range []string{"", "x", "-1", "-1s", "nan", "inf", "1e300", "5 minutes", "d", "-1d", "1d5", "1d-1h", "1d1d", "999999d", "9223372037"} {
		if got, err := parseDuration(in); err == nil {
			t.Errorf("parseDuration(%q): got %v, want an error", in, got)
		}
	}
}

func FuzzHandles(f *testing.F) {
	h := handle.Handle{URL: "redis://h:6379/0", Key: "k\x00", ID: "x/0123456789abcdef0123456789abcdef.1", Weight: 1, Capacity: 1, TTL: 1, Grant: 1<<64 - 2, Token: 1<<64 - 1, Ref: "r"}
	f.Add(handles{h}.String())
	f.Add(handles{h, h}.String())
	f.Add("pawl1.")
	f.Fuzz(func(t *testing.T, text string) {
		hs, err := parseHandles(text)
		if err != nil {
			return
		}
		again, err := parseHandles(hs.String())
		if err != nil || again.String() != hs.String() {
			t.Errorf("parseHandles(%q): got %+v, then %+v, %v", text, hs, again, err)
		}
		for _, h := range hs {
			if c := h.Claim(); c.Key == "" || c.ID == "" || c.TTL <= 0 || c.Grant.Block < 1 {
				t.Errorf("parseHandles(%q): got the claim %+v, want one that names a lease", text, c)
			}
		}
	})
}

func TestALockThatCouldNotBeKeptIsAnOutage(t *testing.T) {
	if got := asFailure(outcome(supervise.ErrNotKept)).code; got != exitUnreachable {
		t.Errorf("got %d, want %d", got, exitUnreachable)
	}
}
