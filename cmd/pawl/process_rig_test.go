package main

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/proctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// hung is the timeout for events that must happen eventually.
const hung = 2 * time.Minute

// A pawlRun is a running pawl, without a terminal.
type pawlRun struct {
	t      *testing.T
	cmd    *exec.Cmd
	stderr *testserver.Output
	ended  chan struct{}
}

func startPawl(t *testing.T, url string, args ...string) *pawlRun {
	t.Helper()
	return startCommand(t, url, exec.Command("pawl", args...))
}

// startCommand starts cmd, which either is pawl or execs it.
func startCommand(t *testing.T, url string, cmd *exec.Cmd) *pawlRun {
	t.Helper()
	r := &pawlRun{t: t, cmd: cmd, stderr: new(testserver.Output), ended: make(chan struct{})}
	r.cmd.Env = append(os.Environ(), "PAWL_URL="+url)
	r.cmd.Stderr = r.stderr
	r.cmd.WaitDelay = time.Second // processes that outlive the command may hold its standard error
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = r.cmd.Wait()
		close(r.ended)
	}()
	t.Cleanup(func() {
		_ = r.cmd.Process.Kill()
		<-r.ended
		if t.Failed() {
			t.Logf("standard error of %q:\n%s", cmd.Args, r.stderr)
		}
	})
	return r
}

// wait waits until the process exits, and returns its wait status.
func (r *pawlRun) wait() syscall.WaitStatus {
	r.t.Helper()
	select {
	case <-r.ended:
	case <-time.After(hung):
		r.t.Fatalf("pawl %q did not end", r.cmd.Args)
	}
	return r.cmd.ProcessState.Sys().(syscall.WaitStatus)
}

// ask runs pawl, and returns its exit code and standard output.
func ask(t *testing.T, url string, args ...string) (int, string) {
	t.Helper()
	cmd := exec.Command("pawl", args...)
	cmd.Env = append(os.Environ(), "PAWL_URL="+url)
	out, err := cmd.Output()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

func isHeld(t *testing.T, url, key string) bool {
	t.Helper()
	return strings.Contains(shownBy(url, key), " is held by ")
}

// shownBy returns the output of pawl show. It runs in this process, because tests poll it.
func shownBy(url, key string) string {
	var out strings.Builder
	newProgram(&out, io.Discard).execute([]string{"show", "--url", url, "--", key})
	return out.String()
}

func awaitWaiter(t *testing.T, url, key string) {
	t.Helper()
	polltest.Until(t, "the waiter", func() bool { return strings.Contains(shownBy(url, key), "waiting: 1") })
}

// startTree runs the test command tree under the lock "k", and returns the PIDs of its processes.
func startTree(t *testing.T, url string, args ...string) (*pawlRun, []string) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "pids")
	r := startPawl(t, url, append(append([]string{"run"}, args...), "k", "--", "tree", name)...)
	return r, awaitTree(t, name)
}

// awaitTree waits until the test command tree has written its five PIDs to the file name, and returns
// them.
func awaitTree(t *testing.T, name string) []string {
	t.Helper()
	polltest.Until(t, "5 processes", func() bool { return len(proctest.Words(t, name)) == 5 })
	pids := proctest.Words(t, name)
	t.Cleanup(func() {
		for _, pid := range pids {
			if n, err := strconv.Atoi(pid); err == nil && proctest.Alive(pid) {
				_ = syscall.Kill(n, syscall.SIGKILL)
			}
		}
	})
	return pids
}

func startRedis(t *testing.T) (*testserver.Redis, string) {
	t.Helper()
	r := testserver.StartRedis(t, testserver.RedisOptions{})
	return r, "redis://" + r.Addr
}

func fileURL(t *testing.T) string { return "file://" + t.TempDir() }

// etcdURL returns the URL of an empty store on the shared server.
func etcdURL(t *testing.T) string {
	return "etcd://" + testserver.SharedEtcd(t, false).Addr + "/" + testserver.Unique() + "/"
}

// zooKeeperURL returns the URL of an empty store on the shared server.
func zooKeeperURL(t *testing.T) string {
	return "zk://" + warmZooKeeper(t) + "/" + testserver.Unique() + "?tick=100ms"
}
