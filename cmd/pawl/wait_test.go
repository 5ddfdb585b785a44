package main

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/supervise"
	"github.com/pawlock/pawl/memory"
)

// V13: two hours of waiting are two hours.
func TestALongWaitIsWaited(t *testing.T) {
	proc.CatchPipe() // the runtime must begin to handle signals outside of the bubble
	synctest.Test(t, func(t *testing.T) {
		backend := memory.New(nil)
		client, err := pawl.New(backend, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		lease, err := client.Mutex("k").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Release(t.Context())
		p := &program{err: io.Discard}
		began := time.Now()
		const wait = 2 * time.Hour
		_, err = p.acquire(&store{Backend: backend, name: "mem://"}, request{keys: []string{"k"}, slots: 1, wait: wait, conflict: exitBusy}, nil)
		var f *failure
		if !errors.As(err, &f) || f.code != exitBusy {
			t.Errorf("got %v, want a failure with exit code %d", err, exitBusy)
		}
		if got := time.Since(began); got != wait {
			t.Errorf("it gave up after %v, want %v", got, wait)
		}
	})
}

func TestALockThatCouldNotBeKeptIsAnOutage(t *testing.T) {
	if got := asFailure(outcome(supervise.ErrNotKept)).code; got != exitUnreachable {
		t.Errorf("got %d, want %d", got, exitUnreachable)
	}
}
