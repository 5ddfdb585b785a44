package main

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/waiting"
)

func TestAStopSignalThatArrivesWithTheGrantLeavesTheJobDue(t *testing.T) {
	url := fileURL(t)
	p := newProgram(io.Discard, io.Discard)
	s, err := choiceOf(url).openStore()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	signals := make(chan os.Signal, 1)
	observer := &pawl.Observer{Acquired: func(context.Context, *pawl.Lease, time.Duration, int) { signals <- syscall.SIGTERM }}

	r := waiting.Request{Keys: []string{"k"}, Every: time.Hour, Options: pawl.Options{Observer: observer}}
	_, err = p.acquire(s, request{Request: r}, signals)
	if stopped, ok := errors.AsType[*failure](err); !ok || stopped.code != 128+int(syscall.SIGTERM) {
		t.Errorf("got %v, want death by TERM", err)
	}
	if shown := shownBy(url, "k"); !strings.Contains(shown, " is free") {
		t.Errorf("got %q, want a free key", shown)
	}
}
