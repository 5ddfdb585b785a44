package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A commandOutcome is a way in which a command under the lock $PAWL_LOCK ends.
type commandOutcome struct {
	name   string
	script string
	ttl    string // the default outlasts the test
	status string // the exit code of pawl, or the signal of which it dies
	says   string // on standard error

	lost       bool // the lock is gone from the store
	unreleased bool // the store has rejected the release
	retries    bool // pawl once does not count the run
}

func commandOutcomes() []commandOutcome {
	const (
		force = `pawl force-release "$PAWL_LOCK" --yes --id "$PAWL_HOLDER"; `
		deny  = `redis-cli -u "$ADMIN" acl setuser "$PAWL_LOCK" -@scripting; `
		lost  = `LOCK LOST "KEY"`
		left  = `could not release "KEY"`
	)
	return []commandOutcome{
		{name: "succeeds", script: "true", status: "0"},
		{name: "fails", script: "exit 3", status: "3"},
		{name: "is killed", script: "kill -KILL $$", status: "killed"},
		{name: "finds an inner lock held", script: "pawl run -n busy true", status: "75", retries: true},
		{name: "loses an inner lock", script: `pawl run --ttl 1h "inner-$PAWL_LOCK" -c '` + force + `'`, status: "79", says: `LOCK LOST "inner-KEY"`},
		{name: "is stopped at a loss", script: force + "sleep 600", ttl: "15s", status: "79", says: lost, lost: true},
		{name: "succeeds after a loss", script: force, status: "79", says: "forced by ", lost: true},
		{name: "fails after a loss", script: force + "exit 3", status: "79", says: lost, lost: true},
		{name: "is killed after a loss", script: force + "kill -KILL $$", status: "79", says: lost, lost: true},
		{name: "succeeds, and the release fails", script: deny, status: "0", says: left, unreleased: true},
		{name: "fails, and the release fails", script: deny + "exit 3", status: "3", says: left, unreleased: true},
	}
}

// The exit code is the command's if the lock was held until the command exited, and otherwise 79.
func TestOutcomes(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "redis", testserver.Program(), "redis-cli")
	server, admin := startRedis(t)
	if code, _ := ask(t, admin, "acquire", "busy", "--ttl", "1h"); code != 0 {
		t.Fatalf("acquire: got exit %d", code)
	}

	var keys atomic.Int32
	for _, entry := range []string{"run", "also", "once", "step"} {
		for _, o := range commandOutcomes() {
			t.Run(entry+"/the command "+o.name, func(t *testing.T) {
				t.Parallel()
				key := fmt.Sprint("k", keys.Add(1)) // also the name of its own user
				server.Do("ACL", "SETUSER", key, "on", ">secret", "~*", "&*", "+@all")
				url := "redis://" + key + ":secret@" + server.Addr

				script := "ADMIN=" + admin + "; " + o.script
				r := startPawl(t, url, append(entryArguments(t, url, entry, key, o), "-c", script)...)
				status := r.wait()
				got := strconv.Itoa(status.ExitStatus())
				if status.Signaled() {
					got = status.Signal().String()
				}
				if got != o.status {
					t.Errorf("got the status %s, want %s", got, o.status)
				}

				says := strings.ReplaceAll(o.says, "KEY", key)
				if entry == "step" { // it renews the lock for the next step instead
					says = strings.Replace(says, "release", "renew", 1)
				}
				if !strings.Contains(r.stderr.String(), says) {
					t.Errorf("got no message with %q", says)
				}
				wantKeysAfter(t, admin, entry, key, o)
			})
		}
	}
}

// entryArguments returns the command line of an entry point, without the command.
func entryArguments(t *testing.T, url, entry, key string, o commandOutcome) []string {
	ttl := []string{"--ttl", cmp.Or(o.ttl, "1h")}
	switch entry {
	case "also": // pawl acquires that lock first, so it is the one that expires first
		return append([]string{"run", key, "--also", "also-" + key}, ttl...)
	case "once":
		return append([]string{"once", key, "--every", "2h", "--retry-on", "75"}, ttl...)
	case "step":
		file := filepath.Join(t.TempDir(), "handle")
		if code, _ := ask(t, url, append([]string{"acquire", key, "--handle-file", file}, ttl...)...); code != 0 {
			t.Fatalf("acquire: got exit %d", code)
		}
		return []string{"run", key, "--handle-file", file}
	}
	return append([]string{"run", key}, ttl...)
}

func wantKeysAfter(t *testing.T, url, entry, key string, o commandOutcome) {
	t.Helper()
	usesPeriod := entry == "once" && !o.retries
	keepsKey := usesPeriod || entry == "step" || o.unreleased
	want := map[string]bool{
		key:            keepsKey && !o.lost,
		"also-" + key:  entry == "also" && o.unreleased,
		"inner-" + key: false,
	}
	for key, locked := range want {
		if shown := shownBy(url, key); strings.Contains(shown, " is free") == locked {
			t.Errorf("got %q, want %q locked: %t", shown, key, locked)
		}
	}
}
