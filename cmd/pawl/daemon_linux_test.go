package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// often are flags that make pawl renew every 4 s, which leaves enough time for a stall.
var often = []string{"--ttl", "12", "--kill-after", "0.5"}

// drains is a command that notes a TERM in the directory $1, and ends when that has the file done.
// It sets its status itself, because that of the loop is 143 if the TERM has ended the last sleep.
const drains = `trap 'touch "$1/term"' TERM; touch "$1/ready"; until test -e "$1/done"; do sleep 0.1; done; exit 0`

func awaitFile(t *testing.T, dir, name string) {
	t.Helper()
	polltest.UntilNil(t, name, func() error { _, err := os.Stat(filepath.Join(dir, name)); return err })
}

func touch(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Without --stop-timeout the command would be killed half a second after the TERM.
func TestCommandThatDrainsKeepsItsLock(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{"command": drains, "child of a shell": `trap 'exit 0' TERM; sh -c "$0" sh "$1" & wait`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, dir := fileURL(t), t.TempDir()
			events := filepath.Join(dir, "events")
			run := startPawl(t, url, append(append([]string{"run", "--stop-timeout", "1h", "--status-file", events}, often...), "k", "--", "sh", "-c", script, drains, dir)...)
			awaitFile(t, dir, "ready")
			_ = run.cmd.Process.Signal(syscall.SIGTERM)
			awaitFile(t, dir, "term")
			renewals := func() int { return strings.Count(read(t, events), `"renewed"`) }
			before := renewals()
			polltest.Until(t, "a renewal after the TERM", func() bool { return renewals() > before })
			touch(t, dir, "done")
			if ws := run.wait(); ws.ExitStatus() != 0 || isHeld(t, url, "k") {
				t.Errorf("got wait status %#x, want exit status 0 and the lock released", ws)
			}
		})
	}
}

func fileClient(t *testing.T, url string) *pawl.Client {
	t.Helper()
	backend, err := file.New(strings.TrimPrefix(url, "file://"))
	if err != nil {
		t.Fatal(err)
	}
	client, err := pawl.New(backend, &pawl.Options{Label: "ops"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), backend.Close() })
	return client
}

// forceHolder releases the lock k of a file store by force.
func forceHolder(t *testing.T, url string) {
	t.Helper()
	client := fileClient(t, url)
	state, err := client.Inspect(t.Context(), "k")
	if err != nil || len(state.Holders) != 1 {
		t.Fatalf("got %+v, %v, want the lock held while the child drains", state, err)
	}
	if err := client.ForceRelease(t.Context(), "k", state.Holders[0].ID, ""); err != nil {
		t.Fatal(err)
	}
}

func TestLossEndsTheTimeToStop(t *testing.T) {
	t.Parallel()
	url, dir := fileURL(t), t.TempDir()
	run := startPawl(t, url, append(append([]string{"run", "--stop-timeout", "forever", "--leftovers", "kill"}, often...),
		"k", "--", "sh", "-c", `sh -c "$0" sh "$1" & until test -e "$1/ready"; do sleep 0.1; done`, drains, dir)...)
	awaitFile(t, dir, "term")
	forceHolder(t, url)
	if ws := run.wait(); ws.ExitStatus() != exitLost {
		t.Errorf("got wait status %#x, want exit status %d", ws, exitLost)
	}
}

func TestRequestToReleaseReachesTheCommand(t *testing.T) {
	t.Parallel()
	for policy, said := range map[string]string{"ignore": "sh keeps running (see --on-request)", "signal:TERM": "TERM sent to sh"} {
		url, dir := fileURL(t), t.TempDir()
		events := filepath.Join(dir, "events")
		run := startPawl(t, url, append(append([]string{"run", "--on-request", policy, "--status-file", events, "--also", "other"}, often...),
			"k", "--", "sh", "-c", drains, "sh", dir)...)
		awaitFile(t, dir, "ready")
		if err := fileClient(t, url).AskRelease(t.Context(), "other", "a rollback"); err != nil {
			t.Fatal(err)
		}
		want := `pawl: ops asks you to release "other" (a rollback); ` + said + "\n"
		polltest.Until(t, want, func() bool { return strings.Contains(run.stderr.String(), want) })
		if policy != "ignore" {
			awaitFile(t, dir, "term")
		}
		touch(t, dir, "done")
		if ws := run.wait(); ws.ExitStatus() != 0 {
			t.Errorf("%s: got wait status %#x, want the command's 0", policy, ws)
		}
		if _, err := os.Stat(filepath.Join(dir, "term")); policy == "ignore" && err == nil {
			t.Errorf("%s: the command got a TERM", policy)
		}
		got := read(t, events)
		if strings.Count(got, `"event":"release_requested"`) != 1 || !strings.Contains(got, `"reason":"a rollback","by":"ops"`) {
			t.Errorf("%s: got the events %s, want one request with its sender and reason", policy, got)
		}
	}
}

// A manager simulates systemd's notification socket. It records each line that it receives, prefixed
// by the sender's PID.
type manager struct {
	socket string
	heard  testserver.Output
}

func startManager(t *testing.T) *manager {
	t.Helper()
	m := &manager{socket: fmt.Sprintf("@pawl-test/%d/%s", os.Getpid(), testserver.Unique())}
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSCRED, 1) })
	}}
	conn, err := config.ListenPacket(context.Background(), "unixgram", m.socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		text, control := make([]byte, 4096), make([]byte, 4096)
		for {
			n, controls, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(text, control)
			if err != nil {
				return
			}
			messages, _ := unix.ParseSocketControlMessage(control[:controls])
			sender, _ := unix.ParseUnixCredentials(&messages[0])
			files, _ := unix.ParseUnixRights(&messages[len(messages)-1])
			for line := range strings.Lines(string(text[:n])) {
				fmt.Fprintf(&m.heard, "%d %s files=%d\n", sender.Pid, strings.TrimSpace(line), len(files))
			}
			for _, fd := range files {
				_ = unix.Close(fd)
			}
		}
	}()
	return m
}

// start starts pawl as the main process of a service with a watchdog.
func (m *manager) start(t *testing.T, url string, args ...string) *pawlRun {
	t.Helper()
	const script = `export NOTIFY_SOCKET=$0 WATCHDOG_PID=$$ WATCHDOG_USEC=300000; exec pawl "$@"`
	return startCommand(t, url, exec.Command("sh", append([]string{"-c", script, m.socket}, args...)...))
}

// count returns how many lines from the main process begin with line.
func (m *manager) count(main *pawlRun, line string) int {
	return strings.Count("\n"+m.heard.String(), fmt.Sprintf("\n%d %s", main.cmd.Process.Pid, line))
}

func (m *manager) await(t *testing.T, main *pawlRun, line string, times int) {
	t.Helper()
	polltest.UntilNil(t, line, func() error {
		if m.count(main, line) < times {
			return fmt.Errorf("systemd has heard:\n%s", m.heard.String())
		}
		return nil
	})
}

func TestNotificationsComeFromTheMainProcess(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "systemd", "systemd-notify")
	m, url, dir := startManager(t), fileURL(t), t.TempDir()
	run := m.start(t, url, "run", "k", "--", "sh", "-ec", `test "$WATCHDOG_PID" = $$
		trap 'systemd-notify --no-block STOPPING=1; exit 3' ABRT
		systemd-notify --no-block --ready --pid=$$
		systemd-notify --no-block --fd=0 --fdname=kept || systemd-notify --no-block FDNAME=none # before version 254
		touch "$1/ready"; set +e; while :; do sleep 0.1; done`, "sh", dir)
	awaitFile(t, dir, "ready")
	m.await(t, run, "FDNAME=", 1)
	if m.count(run, "READY=1") != 1 || m.count(run, "FDNAME=kept files=0") > 0 || strings.Contains(m.heard.String(), "MAINPID") {
		t.Errorf("got these notifications, want READY=1 and the file from pawl, and no MAINPID:\n%s", m.heard.String())
	}
	pings := m.count(run, "WATCHDOG=1")
	if !isHeld(t, url, "k") {
		t.Error("the lock is not held")
	}
	_ = run.cmd.Process.Signal(syscall.SIGABRT) // as the watchdog does
	if ws := run.wait(); ws.ExitStatus() != 3 || isHeld(t, url, "k") {
		t.Errorf("got wait status %#x after ABRT, want the command's 3 and the lock released", ws)
	}
	m.await(t, run, "STOPPING=1", 1)
	if got := m.count(run, "WATCHDOG=1"); got != pings {
		t.Errorf("pawl answered the watchdog %d times for a running command, want never", got-pings)
	}
}

func TestStandbyStaysAliveUnderSystemd(t *testing.T) {
	t.Parallel()
	url, handle := fileURL(t), filepath.Join(t.TempDir(), "handle")
	if code, _ := ask(t, url, "acquire", "k", "--ttl", "1h", "--handle-file", handle); code != 0 {
		t.Fatalf("got exit code %d of acquire, want 0", code)
	}
	m := startManager(t)
	starting, ready := m.start(t, url, "run", "k", "--", "true"), m.start(t, url, "run", "--ready-while-waiting", "k", "--", "true")
	m.await(t, starting, "EXTEND_TIMEOUT_USEC=", 3)
	m.await(t, ready, "READY=1", 1)
	for _, run := range []*pawlRun{starting, ready} {
		m.await(t, run, `STATUS=waiting for the lock "k"`, 1)
		m.await(t, run, "WATCHDOG=1", 3)
	}
	ask(t, url, "release", "k", "--handle-file", handle)
	for _, run := range []*pawlRun{starting, ready} {
		if ws := run.wait(); ws.ExitStatus() != 0 {
			t.Errorf("got wait status %#x, want 0", ws)
		}
		m.await(t, run, "STATUS= ", 1)
	}
	if m.count(starting, "READY=1") > 0 {
		t.Error("got READY=1 without --ready-while-waiting, want it left to the command")
	}
}

func TestActivatedSocketsReachTheCommand(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "systemd", "systemd-socket-activate")
	url, dir := fileURL(t), t.TempDir()
	socket := fmt.Sprintf("@pawl-test/%d/%s", os.Getpid(), testserver.Unique())
	run := startCommand(t, url, exec.Command("systemd-socket-activate", "-l", socket, "-E", "PAWL_URL", "-E", "PATH", "pawl", "run", "k", "--", "sh", "-c",
		`test "$LISTEN_PID $LISTEN_FDS" = "$$ 1" && test -S /dev/fd/3 && echo $$ >"$1/pid" && exec sleep 600`, "sh", dir))
	polltest.UntilNil(t, "the socket", func() error {
		conn, err := net.Dial("unix", socket)
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
	polltest.Until(t, "a command that owns the socket", func() bool { return len(proctest.Words(t, filepath.Join(dir, "pid"))) == 1 })
	_ = run.cmd.Process.Kill()
	polltest.Until(t, "the end of the command with pawl", func() bool { return !proctest.Alive(proctest.Words(t, filepath.Join(dir, "pid"))[0]) })
}

func TestPasswordCommandHasNoLimitAtATerminal(t *testing.T) {
	t.Parallel()
	url := "redis://" + testserver.SharedRedis(t).Addr
	const prompt = `sleep 0.1; echo password: >/dev/tty; read -r word </dev/tty`
	c := startTerminal(t, "sh", "-c", `echo input | impatient-pawl show -q "$2" --url "$0" --password-command "$1"; echo "exit $?."`, url, prompt, testserver.Unique())
	c.see("password:")
	c.enter("\n")
	c.see("exit 1.") // exit code 1 means that the lock is free

	run := startCommand(t, url, exec.Command("impatient-pawl", "ls", "--password-command", "exec sleep 600"))
	const want = "--password-command did not finish within 1ms, which is the limit without a terminal"
	if ws := run.wait(); ws.ExitStatus() != exitConfig || !strings.Contains(run.stderr.String(), want) {
		t.Errorf("got wait status %#x and %q, want exit status %d and %q", ws, run.stderr, exitConfig, want)
	}
}

func TestPasswordCommandHasNoTerminalDuringAJob(t *testing.T) {
	t.Parallel()
	store, file := rentedRedis(t), filepath.Join(t.TempDir(), "password")
	store.set(t, "locker", "terminal")
	source := `if [ -t 0 ] || [ -t 2 ] || [ -n "$GPG_TTY" ] || (: </dev/tty); then echo terminal; else echo none; fi | tee -a ` + file
	c := startTerminal(t, "sh", "-c", `GPG_TTY=$(tty) pawl run k --url "$0" --password-command "$1" -- sh -c 'echo job; read -r x; renewed k --url "$0" --password-command "echo none"' "$0"; echo "exit $?."`,
		strings.Replace(store.url, "%s", "locker", 1), source)
	c.see("job")
	store.set(t, "locker", "none")
	c.enter("\n")
	c.see("exit 0.")
	if got := strings.Join(proctest.Words(t, file), " "); got != "terminal none" {
		t.Errorf("the command has printed %q, want a terminal only at the start", got)
	}
}
