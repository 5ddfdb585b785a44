package bench_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
)

// A shareCall is one caller, which arrives whether or not earlier ones were served. Its times count
// from the start of the load.
type shareCall struct {
	Write             bool
	Arrival, Hold     time.Duration
	Granted, Released time.Duration // 0 if the caller gave up
	BlamedStore       bool          // its error did not say that the key is held
}

func steadyCalls(perSecond float64, length, hold time.Duration) (calls []shareCall) {
	for at := time.Duration(0); at < length; at += time.Duration(float64(time.Second) / perSecond) {
		calls = append(calls, shareCall{Arrival: at, Hold: hold})
	}
	return calls
}

func inNode(library string) []string   { return []string{"node", "shares-load.mjs", library} }
func inPython(library string) []string { return []string{"/usr/bin/python3", "arrivals.py", library} }

// playInProcess runs the calls on a new Redis key, and fills in their results.
func playInProcess(t *testing.T, command []string, addr string, permits int, wait time.Duration, calls []shareCall) {
	input, err := json.Marshal(calls)
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"redis://" + addr, rand.Text(), fmt.Sprint(permits), fmt.Sprint(wait.Milliseconds())}
	cmd := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], args)...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = *installed, bytes.NewReader(input), os.Stderr
	cmd.Env = append(cmd.Environ(), "PATH="+*installed+":"+os.Getenv("PATH"))
	output, err := cmd.Output()
	if err := errors.Join(err, json.Unmarshal(output, &calls)); err != nil {
		t.Fatal(err)
	}
}

type shareLock func(ctx context.Context, write bool) (unlock func() error, err error)

// playInGo runs the calls, and fills in their results.
func playInGo(t *testing.T, lock shareLock, wait time.Duration, calls []shareCall) {
	began := time.Now()
	play := func(c *shareCall) {
		time.Sleep(c.Arrival - time.Since(began))
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		defer cancel()
		unlock, err := lock(ctx, c.Write)
		c.BlamedStore = err != nil && !errors.Is(err, pawl.ErrHeld)
		if err == nil {
			c.Granted = time.Since(began)
			time.Sleep(c.Hold)
			c.Released = time.Since(began)
			err = unlock()
		}
		if err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	}
	play(new(shareCall)) // connects
	began = time.Now()
	var callers sync.WaitGroup
	for i := range calls {
		callers.Go(func() { play(&calls[i]) })
	}
	callers.Wait()
}
