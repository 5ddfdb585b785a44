package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A terminal is a pseudo terminal with a command in its foreground.
type terminal struct {
	t      *testing.T
	cmd    *exec.Cmd
	url    string // the URL of its store
	master *os.File
	screen *testserver.Output
	ended  chan struct{}
}

func startTerminal(t *testing.T, name string, args ...string) *terminal {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("needs pseudo terminals: %v", err)
	}
	t.Cleanup(func() { _ = master.Close() })
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	slave, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer slave.Close()
	c := &terminal{t: t, cmd: exec.Command(name, args...), url: fileURL(t), master: master, screen: new(testserver.Output), ended: make(chan struct{})}
	c.cmd.Env = append(os.Environ(), "PAWL_URL="+c.url, "PS1=prompt> ")
	c.cmd.Dir = t.TempDir()
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = slave, slave, slave
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		b := make([]byte, 4096)
		for {
			n, err := master.Read(b)
			_, _ = c.screen.Write(b[:n])
			if err != nil {
				return // the master is closed, or no process has the slave open
			}
		}
	}()
	go func() {
		_ = c.cmd.Wait()
		close(c.ended)
	}()
	t.Cleanup(func() {
		_ = c.cmd.Process.Kill()
		<-c.ended
		if t.Failed() {
			t.Logf("screen of %q:\n%s", c.cmd.Args, c.screen)
		}
	})
	return c
}

// see waits until text has been printed.
func (c *terminal) see(text string) {
	c.t.Helper()
	polltest.Until(c.t, text, func() bool { return strings.Contains(c.screen.String(), text) })
}

func (c *terminal) enter(keys string) {
	c.t.Helper()
	if _, err := c.master.WriteString(keys); err != nil {
		c.t.Fatal(err)
	}
}

func (c *terminal) wait() syscall.WaitStatus {
	c.t.Helper()
	select {
	case <-c.ended:
	case <-time.After(hung):
		c.t.Fatalf("%q did not end", c.cmd.Args)
	}
	return c.cmd.ProcessState.Sys().(syscall.WaitStatus)
}

// One Ctrl-C reaches the command exactly once. It also stops the enclosing shell script, which must
// see that pawl died of SIGINT.
func TestInterruptIsSeenOnceAndByTheScriptAround(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "bash", "-c", `for i in 1 2 3; do
		pawl run k -- sh -c 'trap "echo INT; seen=1" INT; echo ready; until test "$seen"; do sleep 0.1; done; for i in 1 2 3 4 5; do sleep 0.1; done; trap - INT; kill -INT $$'
		echo next; done; echo end`)
	c.see("ready")
	c.enter("\x03")
	if ws := c.wait(); ws.Signal() != syscall.SIGINT {
		t.Errorf("got wait status %#x of the script, want death by INT", ws)
	}
	c.see("INT") // the screen may lag behind the end of the script
	if got := strings.Count(c.screen.String(), "INT"); got != 1 {
		t.Errorf("the command saw INT %d times, want 1", got)
	}
	if strings.Contains(c.screen.String(), "next") {
		t.Error("the script went on")
	}
}

// Each Ctrl-C reaches the command once, and so does each INT that another process sends only to pawl.
// USR1 serves as a barrier: it arrives after any signal that was forwarded before it.
func TestEachInterruptReachesTheCommandOnce(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "pawl", "run", "k", "--", "signals")
	c.see("ready")
	want := "ready"
	for range 3 {
		for _, interrupt := range []func(){
			func() { c.enter("\x03") },
			func() { _ = c.cmd.Process.Signal(syscall.SIGINT) },
		} {
			interrupt()
			want += " interrupt"
			polltest.Until(t, "an interrupt", func() bool { return strings.Count(c.screen.String(), "interrupt") >= strings.Count(want, "interrupt") })
			_ = c.cmd.Process.Signal(syscall.SIGUSR1)
			want += " user defined signal 1"
			polltest.Until(t, "USR1", func() bool { return strings.Count(c.screen.String(), "user") == strings.Count(want, "user") })
		}
	}
	// Ignore line breaks, because Ctrl-C discards pending output, such as the end of the previous line.
	got := strings.Join(strings.Fields(strings.ReplaceAll(c.screen.String(), "^C", " ")), " ")
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The command must be in the terminal's foreground, or reading from the terminal would stop it.
func TestCommandMayUseTheTerminal(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "pawl", "run", "k", "--", "sh", "-c", `echo ready; read a </dev/tty; stty sane; echo "got $a"; exit 3`)
	c.see("ready")
	c.enter("hello\n")
	c.see("got hello")
	if ws := c.wait(); ws.ExitStatus() != 3 {
		t.Errorf("got exit status %d, want 3", ws.ExitStatus())
	}
}

// A pager later in the pipeline can read keys while the command runs.
func TestPipelineMayUseTheTerminal(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "bash", "-c", `pawl run k -- sh -c 'echo ready; until test -e read; do sleep 0.05; done' |
		sh -c 'read a; echo "$a"; read a </dev/tty; echo "got $a"; touch read'`)
	c.see("ready")
	c.enter("hello\n")
	c.see("got hello")
	if ws := c.wait(); ws.ExitStatus() != 0 {
		t.Errorf("got exit status %d, want 0", ws.ExitStatus())
	}
}

// A pager in the same pipeline may have changed the terminal before pawl saved its settings. Here
// the command undoes that change for the pager, and then dies of SIGPIPE.
func TestTerminalIsRestoredUnlessAPagerHasDoneSo(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                  string
		shell, pager, command string // each changes the terminal
	}{
		{"a pager quits", "true", "stty -icanon -echo", "stty icanon echo"},
		{"a password prompt in the pipeline ends", "true", "stty -echo", "stty echo"},
		{"the command's password prompt is killed", "true", "true", "stty -echo"},
		{"an editor is killed in a shell without echo", "stty -echo", "true", "stty raw"},
		{"an editor is killed under a menu", "stty -icanon", "true", "stty raw -echo"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := startTerminal(t, "bash", "-c", fmt.Sprintf(`%s; stty -g >before; %s
				pawl run k -- sh -c '%s; kill -PIPE $$'
				stty -g >after; cmp before after`, tt.shell, tt.pager, tt.command))
			if ws := c.wait(); ws != 0 {
				t.Errorf("got wait status %#x of cmp, want the same settings as before", ws)
			}
		})
	}
}

func TestShellUnderALockHasJobControl(t *testing.T) {
	t.Parallel()
	c := startTerminal(t, "pawl", "run", "k", "--", "bash", "--norc", "-i")
	c.see("prompt>")
	// Wait until the shell's child has called exec. An earlier interrupt can leave the terminal with
	// that child.
	c.enter("apart\n")
	c.see("ready")
	c.enter("\x03") // only once, because at its prompt the shell would discard part of the next line
	c.see("got interrupt")
	polltest.Until(t, "the second prompt", func() bool { return strings.Count(c.screen.String(), "prompt>") > 1 })
	c.enter("exit 6\n")
	if ws := c.wait(); ws.ExitStatus() != 6 {
		t.Errorf("got exit status %d, want 6", ws.ExitStatus())
	}
	if strings.Contains(c.screen.String(), "job control") {
		t.Error("the shell complains that it has no job control")
	}
}

// The confirmation accepts only the lock's name.
func TestForcingAsksForTheName(t *testing.T) {
	t.Parallel()
	const script = `pawl acquire k >handle; id=$(pawl show k | sed -n "s/.* id: //p"); pawl force-release k --id "$id"; echo "code $?"`
	for _, test := range []struct {
		typed, want string
	}{
		{"no\n", "code 64"},
		{"k\n", "code 0"},
	} {
		c := startTerminal(t, "bash", "-c", "cd "+t.TempDir()+"; "+script)
		c.see("Type the lock name to continue: ")
		c.see("WAS RENEWED or acquired ")
		c.see(" ago: the holder may be alive.")
		c.see("Until it stops, two processes may work concurrently")
		c.enter(test.typed)
		c.see(test.want)
		c.wait()
	}
}
