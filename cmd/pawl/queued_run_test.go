//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func TestTheScriptOfTheDocumentsQueuesOneRun(t *testing.T) {
	t.Parallel()
	url, runs := fileURL(t), filepath.Join(t.TempDir(), "runs")
	// trigger starts the script. Its job logs name, and runs until finish is called.
	trigger := func(name string) (finish func()) {
		job := `printf %s "$1" >>"$2"; cat`
		cmd := exec.CommandContext(t.Context(), "sh", "-c", fenced(t, "recipes.md", "sh")[0], "script", "sh", "-c", job, "job", name, runs)
		cmd.Env = append(os.Environ(), "PAWL_URL="+url, "PAWL_WAIT=2m")
		input, _ := cmd.StdinPipe() // if this fails, so does Start
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		return func() {
			input.Close()
			if err := cmd.Wait(); err != nil {
				t.Fatalf("trigger %s: %v", name, err)
			}
		}
	}
	finish, want := trigger("a"), "a"
	for _, name := range []string{"b", "c"} {
		polltest.Until(t, "the runs "+want, func() bool { got, _ := os.ReadFile(runs); return string(got) == want })
		queued := trigger(name)
		polltest.Until(t, name+" is queued", func() bool { return isHeld(t, url, "sync/next") })
		trigger("skipped")()
		if got := read(t, runs); got != want {
			t.Fatalf("got the runs %q while one is in progress, want %q", got, want)
		}
		finish()
		finish, want = queued, want+name
	}
	finish()
	if got := read(t, runs); got != want {
		t.Errorf("got the runs %q, want %q", got, want)
	}
}
