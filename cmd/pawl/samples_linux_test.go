package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// sampleWork matches the programs that the samples run under their locks.
var sampleWork = regexp.MustCompile(`\./[\w.]+|/usr/local/bin/\w+|\bmake\b`)

// shellSamples returns the scripts and commands of the help and the guides that run a program under a lock.
func shellSamples(t *testing.T) (samples []string) {
	var blocks []string
	for _, cmd := range (&program{out: io.Discard, err: io.Discard}).root().Commands() {
		blocks = append(blocks, strings.Split(cmd.Example, "\n\n")...)
	}
	pages, _ := filepath.Glob("../../docs/guides/*.md") // the pattern is valid
	for _, page := range pages {
		for _, m := range regexp.MustCompile("(?ms)^```(?:sh|bash|cron|ini)\n(.*?)^```$").FindAllStringSubmatch(read(t, page), -1) {
			blocks = append(blocks, m[1])
		}
	}
	needsSetup := regexp.MustCompile(`--(url|state|metrics-file) `)
	for _, block := range blocks {
		if strings.Contains(block, "pawl acquire") {
			samples = append(samples, block+"\ntrue") // users add steps
			continue
		}
		for _, line := range regexp.MustCompile(`pawl (run|once) .*`).FindAllString(block, -1) {
			if sampleWork.MatchString(line) && !needsSetup.MatchString(line) {
				samples = append(samples, "exec "+line)
			}
		}
	}
	if len(samples) < 15 {
		t.Fatalf("got %d samples: this test does not look where it should", len(samples))
	}
	return samples
}

// After each fault, a sample must fail, start no further step, and leave neither work nor a lock behind.
func TestTheShellSamplesStopAtAFault(t *testing.T) {
	t.Parallel()
	for _, sample := range shellSamples(t) {
		once := strings.Contains(sample, "pawl once")
		if once && !strings.Contains(sample, "--max-runtime") {
			t.Errorf("got no --max-runtime, so a hung run blocks all later ones:\n%s", sample)
		}
		server, url := startRedis(t)
		for _, c := range []struct {
			fault, url, work string
			steps            int
		}{
			{"a wrong password", "redis://nobody:wrong@" + server.Addr, "true", 0},
			{"a failing step", url + "/1", "exit 1", 1},
			{"a lost lock", url + "/2", `redis-cli -u "$PAWL_URL" FLUSHDB`, 1},
			{"SIGTERM", url + "/3", `trap '' TERM; echo yes >working; kill $(cat pid); sleep .3; rm working; exit 1`, 1},
		} {
			dir := t.TempDir()
			for name, text := range map[string]string{
				"sample": "export TMPDIR=$PWD; echo $$ >pid\n" + sampleWork.ReplaceAllString(sample, "sh work"),
				"work":   "exec 2>/dev/null; echo step >>steps; " + c.work,
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.Command("sh", "-e", "sample", "sh", "work")
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "PAWL_URL="+c.url, "PAWL_TTL=10m")
			err := cmd.Run()
			steps, working := len(words(t, filepath.Join(dir, "steps"))), len(words(t, filepath.Join(dir, "working"))) > 0
			if err == nil || steps != c.steps || working {
				t.Errorf("%s: got %v after %d steps, still working: %v; want a failure after %d:\n%s", c.fault, err, steps, working, c.steps, sample)
			} else if !once && steps > 0 {
				polltest.Until(t, "the release after "+c.fault+" in "+sample, func() bool {
					_, locks := ask(t, c.url, "ls", "--json")
					return !strings.Contains(locks, `"held":true`)
				})
			}
		}
	}
}
