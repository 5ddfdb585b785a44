// Package sample has tests on which the stall command is tested.
package sample

import (
	"bufio"
	"io"
	"os/exec"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each test runs until it has observed a pause, so that a freeze never misses it by chance.
const pause = 2 * time.Second

func TestHurried(t *testing.T) {
	t.Parallel()
	t.Errorf("a step took %v, want less than %v", slowStep(t, func() {}), pause)
}

func TestPatient(t *testing.T) {
	t.Parallel()
	slowStep(t, func() {})
}

func TestHurriedWithAServer(t *testing.T) {
	cat := exec.CommandContext(t.Context(), "cat")
	in, _ := cat.StdinPipe()
	out, _ := cat.StdoutPipe()
	if err := cat.Start(); err != nil {
		t.Fatal(err)
	}
	answers := bufio.NewReader(out)
	t.Errorf("an answer took %v, want less than %v", slowStep(t, func() {
		io.WriteString(in, "\n")
		answers.ReadByte()
	}), pause)
}

// slowStep repeats step until one call takes as long as a pause, and skips the test if none does.
func slowStep(t *testing.T, step func()) time.Duration {
	last := time.Now()
	for range 5000 {
		step()
		time.Sleep(10 * time.Millisecond)
		now := time.Now()
		if d := now.Sub(last); d >= pause {
			return d
		}
		last = now
	}
	t.Skip("nothing froze")
	return 0
}

// This test fails only if another goroutine keeps running during the pause, so it passes if the whole
// process is frozen.
func TestOneGoroutine(t *testing.T) {
	var ticks atomic.Int64
	go func() {
		for ; t.Context().Err() == nil; ticks.Add(1) {
			time.Sleep(time.Millisecond)
		}
	}()
	for range 50_000 {
		before := ticks.Load()
		if age := Age(); age >= 100*time.Millisecond && ticks.Load() > before+10 {
			t.Fatalf("got an age of %v, want none", age)
		}
		time.Sleep(time.Millisecond)
	}
}

func TestVirtual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 100 {
			if age := Age(); age != 0 {
				t.Fatalf("got an age of %v, want none", age)
			}
			time.Sleep(time.Second)
		}
	})
}
