package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
)

// startStalled starts pawl with a full pipe as its standard error. drain reads the pipe until pawl
// has exited, and returns pawl's messages and exit code.
func startStalled(t *testing.T, url string, args ...string) (drain func() (string, int)) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	t.Cleanup(func() { _ = r.Close() })
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("pawl", args...)
	cmd.Env = append(os.Environ(), "PAWL_URL="+url)
	cmd.Stderr = w
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return func() (string, int) {
		text, _ := io.ReadAll(r)
		_ = cmd.Wait()
		return string(text[size:]), cmd.ProcessState.ExitCode()
	}
}

func TestAStalledStderrDoesNotKeepTheLock(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		args     []string
		code     int
		messages string
	}{
		{"max-runtime", []string{"--max-runtime", "1", "k", "sleep", "600"}, exitMaxRuntime, "max-runtime"},
		{"leftover", []string{"--leftovers", "warn", "k", "-c", "tail -f /dev/null --pid $PPID 2>&- &"}, exitOK, "still running"},
		{"verbose", []string{"-v", "--max-runtime", "1", "k", "sleep", "600"}, exitMaxRuntime, "got .*max-runtime.*released"},
		{"command dies of a signal", []string{"-v", "k", "-c", "kill $$"}, -1, "got .*released"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			url, status := fileURL(t), filepath.Join(t.TempDir(), "status")
			drain := startStalled(t, url, slices.Concat([]string{"run", "--ttl", "1h", "--status-file", status}, test.args)...)
			polltest.Until(t, "the release", func() bool { return strings.Contains(strings.Join(proctest.Words(t, status), ""), `"released"`) })
			if isHeld(t, url, "k") {
				t.Error("got a held lock after its release")
			}

			messages, code := drain()
			if code != test.code || !regexp.MustCompile("(?s)"+test.messages).MatchString(messages) {
				t.Errorf("got exit code %d and %q, want %d and %q", code, messages, test.code, test.messages)
			}
		})
	}
}

func TestAStalledStderrDoesNotKeepPawlFromAStopSignal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	status := filepath.Join(dir, "status")
	drain := startStalled(t, fileURL(t), "run", "-v", "--ttl", "1h", "--status-file", status, "k", "-c", "echo $PPID >"+dir+"/pawl; exit 3")
	polltest.Until(t, "the release", func() bool { return strings.Contains(strings.Join(proctest.Words(t, status), ""), `"released"`) })

	pawl := awaitPID(t, dir, "pawl")
	if err := exec.Command("sh", "-c", `kill "$0"`, pawl).Run(); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the end of pawl", func() bool { return !proctest.Alive(pawl) })
	if _, code := drain(); code != 3 {
		t.Errorf("got exit code %d, want the command's", code)
	}
}

func TestAcquireRenewsUntilItsStalledStderrIsRead(t *testing.T) {
	t.Parallel()
	url, file := fileURL(t), filepath.Join(t.TempDir(), "handle")
	drain := startStalled(t, url, "acquire", "-v", "k", "--ttl", "12", "--handle-file", file)
	polltest.Until(t, "the grant", func() bool { return isHeld(t, url, "k") })
	time.Sleep(13 * time.Second)

	if messages, code := drain(); code != exitOK || !strings.Contains(messages, "got ") {
		t.Errorf("got exit code %d and %q, want 0 and the grant", code, messages)
	}
	if code, _ := ask(t, url, "check", "k", "--handle-file", file); code != exitOK {
		t.Errorf("got exit code %d of pawl check, want 0", code)
	}
}

// Under tostop, the terminal suspends a background process that writes to it.
func TestAMessageInTheBackgroundDoesNotSuspendPawlAlone(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "bash", "--norc", "-i")
	c.see("prompt>")
	c.enter(`stty tostop; pawl run --pgroup new --max-runtime 1 k -- sleep 600 & wait $!; echo "code $?."` + "\n")
	c.see("ran longer than --max-runtime")
	c.see("code 124.")
}

// gunicorn changes its number of workers at TTIN and TTOU.
func TestTheTerminalsStopSignalsCanBeForwarded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := startPawl(t, fileURL(t), "run", "--forward", "TTIN", "--status-file", filepath.Join(dir, "status"), "k", "--",
		"sh", "-c", `trap "exit 5" TTIN; : >"$1/ready"; while :; do (trap "" TTIN; exec sleep 0.1) & wait; done`, "sh", dir)
	t.Cleanup(func() { killSession(t, run.cmd.Process.Pid) })
	awaitFile(t, dir, "ready")
	polltest.Until(t, "the start", func() bool { return strings.Contains(read(t, filepath.Join(dir, "status")), `"started"`) })

	_ = run.cmd.Process.Signal(syscall.SIGTTIN)
	if ws := run.wait(); ws.ExitStatus() != 5 {
		t.Errorf("got wait status %#x, want exit status 5", ws)
	}
}
