package main

import (
	"log"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"
)

// copiesEnv makes the test binary the example. It says what the copies do: work, fail or interrupt.
const copiesEnv = "QUICKSTART_TEST_COPIES"

func TestMain(m *testing.M) {
	switch copies := os.Getenv(copiesEnv); {
	case copies == "":
		m.Run()
	case copies == "work" || os.Getenv(dirEnv) == "":
		main()
	case copies == "fail":
		os.Exit(3)
	case copies == "interrupt":
		interruptFirstProcess()
	}
}

// interruptFirstProcess runs in a copy, and waits to be killed.
func interruptFirstProcess() {
	if os.Mkdir(os.Getenv(dirEnv)+"/interrupted", 0o700) == nil { // only one copy sends the signal
		first, err := os.FindProcess(os.Getppid())
		if err == nil {
			err = first.Signal(os.Interrupt)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	time.Sleep(2 * time.Minute)
	log.Fatal("a copy was left running")
}

// runExample returns the output when all processes have ended. It checks the exit code, and that no file is left.
func runExample(t *testing.T, copies string, wantCode int) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), copiesEnv+"="+copies, "TMPDIR="+cmd.Dir, "TMP="+cmd.Dir)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantCode {
		t.Errorf("got %v, want exit code %d\n%s", err, wantCode, out)
	}
	if left, err := os.ReadDir(cmd.Dir); err != nil || len(left) > 0 {
		t.Errorf("got the files %v, %v, want none", left, err)
	}
	return string(out)
}

func TestTokensRiseAndTheLateWriteIsRefused(t *testing.T) {
	out := runExample(t, "work", 0)
	turns := regexp.MustCompile(`process (\d+) holds .* token (\d+)`).FindAllStringSubmatch(out, -1)
	if len(turns) != 4 || turns[0][1] == turns[1][1] {
		t.Fatalf("got this output, want the turns of four processes:\n%s", out)
	}
	var last uint64
	for _, turn := range turns {
		token, err := strconv.ParseUint(turn[2], 10, 64)
		if err != nil || token <= last {
			t.Errorf("got the token %s after %d, want a higher one", turn[2], last)
		}
		last = token
	}
	if want := "rejects that late write, because it has seen token " + turns[3][2] + ".\n"; !strings.HasSuffix(out, want) {
		t.Errorf("got this output, want %q at its end:\n%s", want, out)
	}
}

func TestAnErrorLeavesNothingBehind(t *testing.T) {
	if out := runExample(t, "fail", 1); !strings.Contains(out, "quickstart: exit status 3") {
		t.Errorf("got this output, want the exit status of a copy:\n%s", out)
	}
}

func TestAnInterruptLeavesNothingBehind(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Go can't send an interrupt on Windows")
	}
	if out := runExample(t, "interrupt", 1); !strings.Contains(out, "quickstart: interrupt") || strings.Contains(out, "left running") {
		t.Errorf("got this output, want an interrupt that ends all copies:\n%s", out)
	}
}
