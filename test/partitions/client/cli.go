//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pawlock/pawl/test/partitions/journal"
)

// Exit codes of pawl run.
const (
	exitHeld = 75
	exitLost = 79
)

// withCLI returns a function that takes each turn with pawl run, whose command is [runJob].
func withCLI(url string, ttl time.Duration) func(turn) {
	return func(t turn) {
		encoded, err := json.Marshal(t)
		if err != nil {
			log.Fatal(err)
		}
		var stderr strings.Builder
		cmd := exec.Command("pawl", "run", "-q", "--url", url, "--ttl", ttl.String(), "--wait", t.Wait.String(), t.Key, "--", os.Args[0], "job", string(encoded))
		cmd.Stdout, cmd.Stderr = os.Stdout, &stderr
		if err = cmd.Run(); err == nil {
			return
		}
		kind := journal.Failed
		switch cmd.ProcessState.ExitCode() {
		case exitHeld:
			kind = journal.Rejected
		case exitLost:
			kind = journal.Lost
		}
		t.recordError(kind, fmt.Errorf("%w: %s", err, &stderr))
	}
}

// runJob works for one turn. It ignores SIGTERM, so pawl must kill it before the lock can pass on.
func runJob(encoded string) {
	signal.Ignore(syscall.SIGTERM)
	var t turn
	if err := json.Unmarshal([]byte(encoded), &t); err != nil {
		log.Fatal(err)
	}
	token, err := strconv.ParseUint(os.Getenv("PAWL_FENCE"), 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	t.work(token, func() bool { return true })
}
