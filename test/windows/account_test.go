//go:build windows

package windows

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// An account runs pawl with a temporary profile folder, which is also its working directory.
type account struct {
	t   *testing.T
	dir string
	env []string
}

func newAccount(t *testing.T) *account {
	dir := filepath.Join(t.TempDir(), "Zoë & Co")
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "PAWL_") })
	a := &account{t, dir, append(env, "USERPROFILE="+dir, "APPDATA="+dir+`\AppData`, "PAWL_URL=file://"+dir+`\locks`)}
	a.check(os.Mkdir(dir, 0o700))
	return a
}

func (a *account) unset(variable string) {
	a.env = slices.DeleteFunc(a.env, func(entry string) bool { return strings.HasPrefix(entry, variable+"=") })
}

func (a *account) check(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *account) path(name string) string { return filepath.Join(a.dir, name) }

func (a *account) write(name, text string) {
	a.t.Helper()
	a.check(os.MkdirAll(filepath.Dir(a.path(name)), 0o700))
	a.check(os.WriteFile(a.path(name), []byte(text), 0o600))
}

// read returns "" for a missing file.
func (a *account) read(name string) string {
	text, _ := os.ReadFile(a.path(name))
	return string(text)
}

func (a *account) has(name string) bool {
	_, err := os.Stat(a.path(name))
	return err == nil
}

// pawl starts pawl.exe with the words of line, and then args.
func (a *account) pawl(line string, args ...string) *invocation {
	a.t.Helper()
	return a.start(pawlCommand(line, args...))
}

func pawlCommand(line string, args ...string) *exec.Cmd {
	return exec.Command(pawlExe, append(strings.Fields(line), args...)...)
}

// start sends the output to files, which the test can read while cmd runs.
func (a *account) start(cmd *exec.Cmd) *invocation {
	a.t.Helper()
	stdout, err := os.CreateTemp(a.dir, "stdout")
	a.check(err)
	defer stdout.Close()
	stderr, err := os.CreateTemp(a.dir, "stderr")
	a.check(err)
	defer stderr.Close()
	if cmd.Stdout == nil {
		cmd.Stdout = stdout
	}
	cmd.Dir, cmd.Env, cmd.Stderr = a.dir, a.env, stderr
	a.check(cmd.Start())
	i := &invocation{a, cmd, filepath.Base(stdout.Name()), filepath.Base(stderr.Name()), make(chan struct{})}
	go func() {
		defer close(i.exited)
		_ = cmd.Wait()
	}()
	a.t.Cleanup(i.kill)
	return i
}

// An invocation is a started pawl.
type invocation struct {
	account        *account
	cmd            *exec.Cmd
	stdout, stderr string // file names
	exited         chan struct{}
}

func (i *invocation) kill() {
	_ = i.cmd.Process.Kill()
	<-i.exited
}

func (i *invocation) output() string { return i.account.read(i.stdout) + i.account.read(i.stderr) }

// prints waits for text on either stream.
func (i *invocation) prints(text string) {
	i.account.t.Helper()
	polltest.Until(i.account.t, "pawl prints "+text, func() bool { return strings.Contains(i.output(), text) })
}

// exits waits for the exit, checks the code and texts, and returns the output of both streams.
func (i *invocation) exits(code uint32, texts ...string) string {
	t := i.account.t
	t.Helper()
	i.wait()
	got, output := uint32(i.cmd.ProcessState.ExitCode()), i.output()
	missing := slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) })
	if got != code || missing {
		t.Errorf("%.200q: got exit %d and\n%s\nwant exit %d and %q", i.cmd.Args[1:], got, output, code, texts)
	}
	return output
}

func (i *invocation) wait() {
	t := i.account.t
	t.Helper()
	select {
	case <-i.exited:
	case <-time.After(2 * time.Minute):
		t.Fatalf("%.200q has not exited:\n%s", i.cmd.Args[1:], i.output())
	}
}

// descendants are processes of a command, by name. An open handle keeps a PID from being reused.
type descendants map[string]syscall.Handle

// started waits until the named processes have announced themselves. They die with the test.
func (a *account) started(names ...string) descendants {
	a.t.Helper()
	all := descendants{}
	for _, name := range names {
		polltest.Until(a.t, name+" starts", func() bool { return strings.HasSuffix(a.read(name+".pid"), "\n") })
		pid, err := strconv.Atoi(strings.TrimSpace(a.read(name + ".pid")))
		a.check(err)
		handle, err := syscall.OpenProcess(syscall.SYNCHRONIZE|syscall.PROCESS_TERMINATE, false, uint32(pid))
		a.check(err)
		a.t.Cleanup(func() {
			_ = syscall.TerminateProcess(handle, 1)
			_, _ = syscall.WaitForSingleObject(handle, 60_000)
			_ = syscall.CloseHandle(handle)
		})
		all[name] = handle
	}
	return all
}

// startedTree returns the processes of the role tree.
func (a *account) startedTree() descendants { return a.started("command", "child", "orphan", "daemon") }

// wantExited fails the test if a process still runs after timeout.
func (d descendants) wantExited(t *testing.T, timeout time.Duration) {
	t.Helper()
	for name, handle := range d {
		if state, _ := syscall.WaitForSingleObject(handle, uint32(timeout.Milliseconds())); state != syscall.WAIT_OBJECT_0 {
			t.Fatalf("the %s process still runs", name)
		}
	}
}

// finish lets a process of the role stay exit, and fails the test if it was killed instead.
func (a *account) finish(name string) {
	a.t.Helper()
	process := a.started(name)
	a.write(name+".exit", "")
	process.wantExited(a.t, time.Minute)
	if !a.has(name + ".done") {
		a.t.Errorf("the %s process was killed", name)
	}
}
