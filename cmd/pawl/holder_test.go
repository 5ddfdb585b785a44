package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// An operator deletes the key. Another holder may get it immediately, so the command has only
// --kill-after to exit.
func TestDeletedKeyStopsAllProcesses(t *testing.T) {
	t.Parallel()
	stopsAll(t, "k")
}

// Losing one of several locks stops the command. The other lock is not released until all processes
// are dead.
func TestLossOfOneOfSeveralStopsAllProcesses(t *testing.T) {
	t.Parallel()
	stopsAll(t, "j", "--also", "j")
}

// stopsAll deletes key during a pawl run, and checks that all of the command's processes are stopped.
func stopsAll(t *testing.T, key string, args ...string) {
	r, url := startRedis(t)
	run, pids := startTree(t, url, append([]string{"--ttl", "12", "--kill-after", "0.3"}, args...)...)
	waiter := startPawl(t, url, append([]string{"run", "k", "--", "sh", "-c", `for pid; do ! kill -0 "$pid" || exit 1; done`, "sh"}, pids...)...)
	r.Do("DEL", "lock:"+key)
	if ws := run.wait(); ws.ExitStatus() != exitLost {
		t.Errorf("got exit status %d, want %d", ws.ExitStatus(), exitLost)
	}
	for _, pid := range pids {
		if proctest.Alive(pid) {
			t.Errorf("process %s is alive after the wrapper has ended", pid)
		}
	}
	if strings.Contains(run.stderr.String(), "not renewed for") {
		t.Errorf("got %q on standard error, want the loss found by a renewal, and not by the end of the lease", run.stderr)
	}
	if want := fmt.Sprintf("LOCK LOST %q", key); !strings.Contains(run.stderr.String(), want) {
		t.Errorf("got %q on standard error, want %q in it", run.stderr, want)
	}
	if ws := waiter.wait(); key != "k" && ws.ExitStatus() != 0 {
		t.Errorf("got exit status %d of who waited for the other lock, want 0: all processes dead by then", ws.ExitStatus())
	}
}

func TestKilledHolderIsSucceededWithinItsTTL(t *testing.T) {
	t.Parallel()
	_, redis := startRedis(t)
	var checks []func()
	for _, url := range []string{redis, fileURL(t)} {
		holder := startPawl(t, url, "run", "--ttl", "9", "-k", "0.5", "k", "--", "sleep", "600")
		polltest.Until(t, "the holder", func() bool { return isHeld(t, url, "k") })
		waiter := startPawl(t, url, "run", "--ttl", "1h", "k", "--", "true") // the test would time out if the waiter waited for its own TTL
		awaitWaiter(t, url, "k")
		if err := holder.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		checks = append(checks, func() {
			if ws := waiter.wait(); ws.ExitStatus() != 0 {
				t.Errorf("%s: got exit status %d of the waiter, want 0", url, ws.ExitStatus())
			}
		})
	}
	for _, check := range checks { // let both TTLs elapse concurrently
		check()
	}
}

// The kernel kills the command if pawl run is killed.
func TestKilledWrapperTakesItsCommandAlong(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "pid")
	run := startPawl(t, fileURL(t), "run", "k", "--", "sh", "-c", `echo $$ >"$1"; while :; do sleep 1; done`, "sh", name)
	polltest.Until(t, "the command", func() bool { return len(proctest.Words(t, name)) == 1 })
	if err := run.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the end of the command", func() bool { return !proctest.Alive(proctest.Words(t, name)[0]) })
}

// The command gets the signal, has time to clean up, and exits before the lock is released.
func TestStopSignalsReachTheCommandFirst(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		signal syscall.Signal
		name   string
		died   bool // whether pawl run also dies of the signal
	}{
		{syscall.SIGTERM, "TERM", true},
		{syscall.SIGINT, "INT", true},
		{syscall.SIGHUP, "HUP", true},
		{syscall.SIGQUIT, "QUIT", false},
	} {
		url, dir := fileURL(t), t.TempDir()
		script := `trap 'sleep 0.3; pawl show -q k && echo held >"$1/out"; trap - ` + test.name + `; ulimit -c 0; kill -` + test.name + ` $$' ` + test.name + `
			touch "$1/ready"; while :; do sleep 0.1; done`
		run := startPawl(t, url, "run", "--ttl", "1h", "-k", "1m", "k", "--", "sh", "-c", script, "sh", dir)
		polltest.Until(t, "the command", func() bool { _, err := os.Stat(filepath.Join(dir, "ready")); return err == nil })
		_ = run.cmd.Process.Signal(test.signal)
		ws := run.wait()
		if test.died && !(ws.Signaled() && ws.Signal() == test.signal) || !test.died && ws.ExitStatus() != 128+int(test.signal) {
			t.Errorf("%s: got wait status %#x, want the command's end passed on", test.name, ws)
		}
		if got := proctest.Words(t, filepath.Join(dir, "out")); !slices.Equal(got, []string{"held"}) {
			t.Errorf("%s: got %q from the command, want the lock still held while it cleaned up", test.name, got)
		}
		if isHeld(t, url, "k") {
			t.Errorf("%s: the lock is held after the wrapper has ended", test.name)
		}
	}
}

// If a stop signal kills the command, pawl also stops the processes that the command leaves behind.
func TestStopSignalEndsTheWholeTree(t *testing.T) {
	t.Parallel()
	url, name := fileURL(t), filepath.Join(t.TempDir(), "pids")
	run := startPawl(t, url, "run", "-k", "0.5", "k", "--", "sh", "-c",
		`setsid sh -c 'trap "" TERM; echo $$ >>"$1"; while :; do sleep 1; done' sh "$1" & echo $$ >>"$1"; while :; do sleep 1; done`, "sh", name)
	polltest.Until(t, "2 processes", func() bool { return len(proctest.Words(t, name)) == 2 })
	_ = run.cmd.Process.Signal(syscall.SIGTERM)
	if ws := run.wait(); ws.Signal() != syscall.SIGTERM {
		t.Errorf("got wait status %#x, want death by TERM", ws)
	}
	for _, pid := range proctest.Words(t, name) {
		if proctest.Alive(pid) {
			t.Errorf("process %s is alive", pid)
		}
	}
	if isHeld(t, url, "k") {
		t.Error("the lock is held after the wrapper has ended")
	}
}

// A command that ignores TERM must not keep the lock forever.
func TestCommandThatIgnoresTermIsKilled(t *testing.T) {
	t.Parallel()
	const killAfter = 500 * time.Millisecond
	url, name := fileURL(t), filepath.Join(t.TempDir(), "pid")
	run := startPawl(t, url, "run", "--kill-after", killAfter.String(), "k", "--", "sh", "-c", `trap "" TERM; echo $$ >"$1"; while :; do sleep 0.1; done`, "sh", name)
	polltest.Until(t, "the command", func() bool { return len(proctest.Words(t, name)) == 1 })
	asked := time.Now()
	_ = run.cmd.Process.Signal(syscall.SIGTERM)
	if ws := run.wait(); ws.Signal() != syscall.SIGKILL {
		t.Errorf("got wait status %#x, want death by KILL, as of the command", ws)
	}
	if took := time.Since(asked); took < killAfter {
		t.Errorf("it was killed %v after TERM, want %v for it to end", took, killAfter)
	}
	if proctest.Alive(proctest.Words(t, name)[0]) {
		t.Error("the command is alive")
	}
	if isHeld(t, url, "k") {
		t.Error("the lock is held after the wrapper has ended")
	}
}

// A waiter that gets a stop signal leaves the queue, and does not start its command.
func TestStopSignalEndsTheWaiting(t *testing.T) {
	t.Parallel()
	_, redis := startRedis(t)
	for _, url := range []string{redis, fileURL(t)} {
		if code, _ := ask(t, url, "acquire", "k", "--ttl", "1h"); code != 0 {
			t.Fatalf("%s: got exit code %d of acquire, want 0", url, code)
		}
		name := filepath.Join(t.TempDir(), "started")
		waiter := startPawl(t, url, "run", "k", "--", "touch", name)
		awaitWaiter(t, url, "k")
		_ = waiter.cmd.Process.Signal(syscall.SIGUSR1) // a waiter ignores this one
		_ = waiter.cmd.Process.Signal(syscall.SIGTERM)
		if ws := waiter.wait(); ws.Signal() != syscall.SIGTERM {
			t.Errorf("%s: got wait status %#x, want death by TERM", url, ws)
		}
		if _, out := ask(t, url, "show", "k"); strings.Contains(out, "waiting") {
			t.Errorf("%s: got %q, want nobody waiting", url, out)
		}
		if _, err := os.Stat(name); err == nil {
			t.Errorf("%s: the command was started", url)
		}
	}
}

// A stopped waiter keeps its place for a while. The messages for those behind it must not call it a
// holder, or suggest a forced release.
func TestWhoIsFirstInLineIsNoHolder(t *testing.T) {
	t.Parallel()
	url, handle := fileURL(t), filepath.Join(t.TempDir(), "handle")
	if code, _ := ask(t, url, "acquire", "k", "--ttl", "1h", "--handle-file", handle); code != 0 {
		t.Fatalf("got exit code %d of acquire, want 0", code)
	}
	first := startPawl(t, url, "run", "--ttl", "1h", "k", "--", "true")
	// Wait for the message. pawl show would see the waiter earlier, when it may still have the record
	// locked.
	polltest.Until(t, "the waiter", func() bool { return strings.Contains(first.stderr.String(), "give up: ") })
	_ = first.cmd.Process.Signal(syscall.SIGSTOP)
	if code, _ := ask(t, url, "release", "k", "--handle-file", handle); code != 0 {
		t.Fatalf("got exit code %d of release, want 0", code)
	}
	second := startPawl(t, url, "run", "k", "--", "true")
	polltest.Until(t, "a word about the waiting", func() bool { return strings.Contains(second.stderr.String(), "give up: ") })
	got := second.stderr.String()
	if !strings.Contains(got, "reserved for ") || !strings.Contains(got, "that waiter loses its turn in ") || strings.Contains(got, "held by") || strings.Contains(got, "force-release") {
		t.Errorf("got %q on standard error, want the lock reserved and not held", got)
	}
	_ = first.cmd.Process.Signal(syscall.SIGCONT)
	if ws := first.wait(); ws.ExitStatus() != 0 {
		t.Errorf("got exit status %d of the first, want 0", ws.ExitStatus())
	}
}

// homeOf creates a home directory for the user uid, with a copy of the pawl binary. It skips the test
// unless it runs as root, which is needed to switch users.
func homeOf(t *testing.T, uid int) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root, to run pawl as another user")
	}
	dir, err := os.MkdirTemp("", "pawl-home-") // other users can't access t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	pawl, err := exec.LookPath("pawl")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", pawl, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Chown(dir, uid, uid); err != nil {
		t.Fatal(err)
	}
	return dir
}

// pawlAs returns a command that runs pawl as the user uid, with dir as its home and its locks in
// there.
func pawlAs(uid uint32, dir string, args ...string) *exec.Cmd {
	cmd := exec.Command(dir+"/pawl", args...)
	cmd.Env = append(os.Environ(), "PAWL_URL=file://"+dir+"/locks", "HOME="+dir)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	return cmd
}

// A command may exhaust its user's process limit. The Go runtime aborts if it then can't create a
// thread, so pawl creates the threads that it needs before it starts the command. GOMAXPROCS=16 and
// GOGC=1 make the runtime frequently need a thread for each of 16 processors.
func TestCommandThatUsesUpTheProcessLimit(t *testing.T) {
	t.Parallel()
	prlimit, err := exec.LookPath("prlimit")
	if err != nil {
		testserver.Miss(t, "prlimit", err.Error())
	}
	const uid = 64321 // an otherwise unused UID, because the limit counts all processes of a user
	dir := homeOf(t, uid)
	const fill = `trap "exec sleep 60" EXIT; while :; do sleep 60 & done` // a shell that can't fork exits
	cmd := pawlAs(uid, dir, "--nproc=60", dir+"/pawl", "run", "--ttl", "12", "--max-runtime", "8", "k", "--", "sh", "-c", fill)
	cmd.Path = prlimit
	cmd.Env = append(cmd.Env, "GOMAXPROCS=16", "GOGC=1")
	out, err := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); got != exitMaxRuntime {
		t.Errorf("got %v, want exit status %d after --max-runtime\n%s", err, exitMaxRuntime, out)
	}
	if left := processesOfSession(t, cmd.Process.Pid); len(left) > 0 {
		t.Errorf("got the processes %v after the end, want none", left)
		for pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// processesOfSession returns the names of the processes in a session, by their numbers.
func processesOfSession(t *testing.T, session int) map[int]string {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	member := regexp.MustCompile(`^\d+ \((.*)\) \S \d+ \d+ ` + strconv.Itoa(session) + ` `) // name, state, parent, group, session
	names := make(map[int]string)
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // the process may have ended
		if m := member.FindSubmatch(stat); m != nil {
			names[pid] = string(m[1])
		}
	}
	return names
}

// If this user can't access HOME, it belongs to another user. That happens because programs such as
// setpriv keep HOME.
func TestHomeOfAnotherUser(t *testing.T) {
	t.Parallel()
	const nobody = 65534
	dir := homeOf(t, nobody)
	closed := t.TempDir()
	if err := os.Chmod(closed, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, home := range []string{closed, "/dev/null"} {
		run := func(args ...string) (int, string) {
			cmd := pawlAs(nobody, dir, append(args, "run", "k", "--", "true")...)
			cmd.Env = append(cmd.Env, "HOME="+home, "XDG_CONFIG_HOME=")
			out, _ := cmd.CombinedOutput()
			return cmd.ProcessState.ExitCode(), string(out)
		}
		if code, out := run(); code != 0 {
			t.Errorf("HOME=%s: got exit code %d, want 0\n%s", home, code, out)
		}
		if code, out := run("--config", home+"/.config/pawl/config.toml"); code != exitConfig {
			t.Errorf("HOME=%s, and a file there that was asked for: got exit code %d, want %d\n%s", home, code, exitConfig, out)
		}
	}
}

// If pawl has no permission to kill the command, for example after sudo, it keeps the lock until the
// command exits.
func TestWhatCanNotBeStoppedKeepsTheLock(t *testing.T) {
	t.Parallel()
	setpriv, err := exec.LookPath("setpriv")
	if err != nil {
		testserver.Miss(t, "setpriv", err.Error())
	}
	const nobody = 65534
	dir := homeOf(t, nobody)
	if out, err := exec.Command("cp", setpriv, dir+"/sudo").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Chmod(dir+"/sudo", 0o755|os.ModeSetuid); err != nil {
		t.Fatal(err)
	}
	sudo := exec.Command(dir+"/sudo", "--reuid", "0", "true")
	sudo.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if out, err := sudo.CombinedOutput(); err != nil {
		t.Skipf("needs setuid, which has no effect here: %v: %s", err, out)
	}
	url := "file://" + dir + "/locks"
	// The command has 5 s to become root, and runs until its input is closed.
	cmd := pawlAs(nobody, dir, "run", "--max-runtime", "5", "-k", "0.1", "k", "--", dir+"/sudo", "--reuid", "0", "cat")
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	stderr := new(testserver.Output)
	cmd.Stderr = stderr
	cmd.WaitDelay = time.Second // a command that outlives pawl holds its standard error
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	polltest.Until(t, "the end, or the message", func() bool {
		select {
		case <-ended:
			return true
		default:
			return strings.Contains(stderr.String(), "could not be stopped")
		}
	})
	if !strings.Contains(stderr.String(), "could not be stopped") {
		t.Fatalf("got %q, want a message that the command could not be stopped", stderr)
	}
	if !isHeld(t, url, "k") {
		t.Error("the lock was released, and the command runs")
	}
	input.Close()
	<-ended
	if got := cmd.ProcessState.ExitCode(); got != exitMaxRuntime {
		t.Errorf("got exit status %d, want %d\n%s", got, exitMaxRuntime, stderr)
	}
	if isHeld(t, url, "k") {
		t.Error("the lock is held after the end")
	}
}

// If HUP is ignored, as under nohup, it stays ignored in both pawl and its command.
func TestIgnoredHangupStaysIgnored(t *testing.T) {
	t.Parallel()
	url, dir := fileURL(t), t.TempDir()
	cmd := exec.Command("sh", "-c", `trap "" HUP; exec pawl run k -- sh -c 'kill -HUP $$; touch "$1/ready"; while ! test -e "$1/go"; do sleep 0.1; done; exit 7' sh "$1"`, "sh", dir)
	cmd.Env = append(os.Environ(), "PAWL_URL="+url)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	polltest.Until(t, "the command", func() bool { _, err := os.Stat(filepath.Join(dir, "ready")); return err == nil })
	_ = cmd.Process.Signal(syscall.SIGHUP)
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if got := cmd.ProcessState.ExitCode(); got != 7 {
		t.Errorf("got exit code %d, want the command's 7", got)
	}
}

// A closed pipe on the output must kill neither pawl run nor its command. If pawl acquire can't
// deliver the handle, it releases the lock. A pawl command that only prints dies of SIGPIPE.
func TestMessagesThatNobodyReads(t *testing.T) {
	t.Parallel()
	url := fileURL(t)
	for _, test := range []struct {
		want int
		args []string
	}{
		{7, []string{"run", "-v", "k", "--", "sh", "-c", "exit 7"}},
		{exitInternal, []string{"acquire", "k"}},
		{exitInternal, []string{"acquire", "k", "--json"}},
		{-1, []string{"watch"}}, // killed by SIGPIPE
	} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		_ = r.Close()
		// A child of another test has a copy of r between its fork and its exec.
		polltest.Until(t, "a pipe without a reader", func() bool { _, err := w.WriteString("x"); return errors.Is(err, syscall.EPIPE) })
		cmd := exec.Command("pawl", test.args...)
		cmd.Env = append(os.Environ(), "PAWL_URL="+url)
		cmd.Stdout, cmd.Stderr = w, w
		_ = cmd.Run()
		_ = w.Close()
		if got := cmd.ProcessState.ExitCode(); got != test.want {
			t.Errorf("%q: got %v, want exit status %d", test.args, cmd.ProcessState, test.want)
		}
		if isHeld(t, url, "k") {
			t.Errorf("%q: the lock is held afterwards", test.args)
		}
	}
}

// Eight processes compete for one lock. No two hold it at the same time, and the tokens increase.
func TestOneAtATime(t *testing.T) {
	t.Parallel()
	_, redis := startRedis(t)
	for _, url := range []string{redis, fileURL(t)} {
		dir := t.TempDir()
		const script = `mkdir "$1/inside" || { echo two >>"$1/errors"; exit 1; }
			echo "$PAWL_FENCE" >>"$1/fences"; sleep 0.01; rmdir "$1/inside"`
		var runs []*pawlRun
		for range 8 {
			runs = append(runs, startPawl(t, url, "run", "k", "--", "sh", "-c", script, "sh", dir))
		}
		for _, run := range runs {
			if ws := run.wait(); ws.ExitStatus() != 0 {
				t.Errorf("%s: got exit status %d, want 0", url, ws.ExitStatus())
			}
		}
		fences := proctest.Words(t, filepath.Join(dir, "fences"))
		if len(fences) != 8 || !slices.IsSorted(fences) || len(slices.Compact(slices.Clone(fences))) != 8 {
			t.Errorf("%s: got fences %q, want 8 that rise", url, fences)
		}
	}
}
