package visitor_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// moveThereAndBack follows docs/stores/README.md from files to url, and on to other files.
// The old tokens are an hour ahead of the clock, so they fall on every store unless they are
// carried over. program is that of buildPages.
func moveThereAndBack(t *testing.T, program, url string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, ctx := t.TempDir(), t.Context()
	token := func(url string) uint64 {
		n, err := strconv.ParseUint(strings.TrimSpace(run(t, dir, []string{"PAGE=README", "PAWL_URL=" + url}, program)), 10, 64)
		must(err)
		return n
	}
	old, err := file.New(dir)
	must(err)
	defer old.Close()
	holder := driver.Claim{Key: "deploy", ID: driver.NewIdentity("old").Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
	holder.Grant, err = old.Acquire(ctx, holder)
	must(err)

	out, done := new(testserver.Output), make(chan error, 1)
	move := exec.CommandContext(ctx, program, "file://"+dir, url, "deploy")
	move.Env, move.Stderr = append(environ(t), "PAGE=move"), out
	go func() { done <- move.Run() }()
	for state := (driver.State{}); state.Waiting == 0; {
		select {
		case err := <-done:
			t.Fatalf("the move ended while the old lock was held: %v\n%s", err, out)
		case <-time.After(20 * time.Millisecond):
		}
		state, err = old.Inspect(ctx, "deploy", driver.Query{Limit: 2, AllowStale: true})
		must(err)
	}
	holder.Floor = uint64(time.Now().Add(time.Hour).UnixMicro())
	_, err = old.Renew(ctx, holder)
	must(err)
	must(old.Release(ctx, holder))
	if err := <-done; err != nil {
		t.Fatalf("the move: %v\n%s", err, out)
	}
	first, second := token(url), token(url)

	back := "file://" + t.TempDir()
	run(t, dir, []string{"PAGE=move"}, program, url, back, "deploy")
	if last := token(back); first <= holder.Floor || second <= first || last <= second {
		t.Errorf("got the tokens %d, then %d and %d, then %d, want them to rise", holder.Floor, first, second, last)
	}
}

// A job under both locks, as in docs/stores/README.md, excludes the clients of either store.
// bin has the program pawl.
func holdBothLocks(t *testing.T, bin string) {
	const job = "#!/bin/sh\n" + `for url in "$OLD" "$NEW"; do env -i PATH="$PATH" HOME="$HOME" pawl run -n --url "$url" deploy true; echo $?; done`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "deploy.sh"), []byte(job), 0o755); err != nil {
		t.Fatal(err)
	}
	script := "set -e\n"
	for _, b := range blocks(read(t, "../..", "docs/stores/README.md")) {
		if b.lang == "sh" {
			script += b.text
		}
	}
	server := "redis://" + testserver.StartRedis(t, testserver.RedisOptions{}).Addr
	env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "OLD=" + server + "/1", "NEW=" + server + "/2"}
	if got, want := run(t, dir, env, "sh", "-c", script+"./deploy.sh"), "75\n75\n0\n0\n"; got != want {
		t.Errorf("exit codes of other clients during the job and after it: got %q, want %q", got, want)
	}
}
