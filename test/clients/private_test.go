package clients

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A launcher is a wrapper script that the packages start instead of pawl. It logs each start, and
// gives the servers a separate directory for their sockets.
type launcher struct {
	t            *testing.T
	path, tmpdir string
}

func newLauncher(t *testing.T) launcher {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "launcher") // t.TempDir is too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l := launcher{t, filepath.Join(dir, "pawl"), dir}
	// Let a shell write the file. If this process did, a child that another test forks could inherit
	// the open file, and the script could not be executed while it is open for writing.
	script := fmt.Sprintf("#!/bin/sh\necho $$ \"$@\" >>\"$0.starts\"\nTMPDIR=%s exec %s \"$@\"\n", dir, pawl)
	output(t, exec.Command("sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, l.path, script))
	return l
}

// last returns the pid and the arguments of the server that was started last.
func (l launcher) last() (pid int, args string) {
	l.t.Helper()
	text, err := os.ReadFile(l.path + ".starts")
	if err != nil {
		l.t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	number, args, _ := strings.Cut(lines[len(lines)-1], " ")
	if pid, err = strconv.Atoi(number); err != nil {
		l.t.Fatal(err)
	}
	return pid, args
}

// socket waits until exactly one server has a socket, and returns its path.
func (l launcher) socket() (path string) {
	l.t.Helper()
	polltest.Until(l.t, "one socket", func() bool {
		found, _ := filepath.Glob(filepath.Join(l.tmpdir, "pawl-*", "socket")) // the pattern is valid
		path = strings.Join(found, "")
		return len(found) == 1
	})
	return path
}

// kill kills the most recent server with SIGKILL, and waits until it refuses connections.
func (l launcher) kill() {
	l.t.Helper()
	socket := l.socket()
	pid, _ := l.last()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		l.t.Fatal(err)
	}
	polltest.Until(l.t, "the end of the server", func() bool {
		c, err := net.Dial("unix", socket)
		if err == nil {
			c.Close()
		}
		return err != nil
	})
}

// guardedStore returns the URL of a Redis server that requires the password "secret".
func guardedStore(t *testing.T) string {
	return testserver.Shared(t, "Redis with a password", func(t testing.TB) string {
		r := testserver.StartRedis(t, testserver.RedisOptions{})
		r.Do("CONFIG", "SET", "requirepass", "secret")
		return "redis://:secret@" + r.Addr
	})
}

func lifeOfAPrivateServer(s scene) {
	l := newLauncher(s.T)
	w := startWorker(s.T, s.flavour, object{"url": guardedStore(s.T), "program": l.path})
	holder := w.hold(s.key, "ttl", long)
	pid, args := l.last()
	if strings.Contains(args, "secret") {
		s.Errorf("got the command line %q, want no password in it", args)
	}
	dir := filepath.Dir(l.socket())
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		s.Errorf("got %v and %v for the directory of the socket, want the mode 0700", info, err)
	}

	// A terminal sends its signals to a whole process group, so the server must not be in the worker's.
	if group, err := syscall.Getpgid(pid); err != nil || group == w.cmd.Process.Pid {
		s.Errorf("got the process group %d and %v, want another one than that of the worker", group, err)
	}
	if err := syscall.Kill(pid, syscall.SIGINT); err != nil {
		s.Fatal(err)
	}
	holder.leave()
	w.hold(s.key)
	if now, _ := l.last(); now != pid {
		s.Errorf("got the server %d after SIGINT, want still %d", now, pid)
	}

	if err := w.cmd.Process.Kill(); err != nil {
		s.Fatal(err)
	}
	polltest.Until(s.T, "the end of the server", func() bool {
		_, err := os.Stat(dir)
		return errors.Is(err, fs.ErrNotExist)
	})
}

func killedPrivateServer(s scene) {
	l := newLauncher(s.T)
	w := startWorker(s.T, s.flavour, object{"url": s.store, "program": l.path})
	renewed, released := w.hold(s.key+"2", "ttl", short), w.hold(s.key, "ttl", long)
	waiter := w.ask(s.key, "ttl", long)
	s.await(1, 1)
	l.kill()
	awaitRenewal(s.T, s.redis, short, s.key+"2")
	released.leave()
	waiter.want("held")
	renewed.leave()

	// The store has lost the lock, and the private server is dead when the worker releases it.
	waiter.do("leave", "until", l.path+".go").want("blocked")
	s.erase()
	l.kill()
	write(s, l.path+".go", "")
	waiter.want("LockLostError")
}

// These acquires have no timeout, but must still fail, with the error message of pawl serve.
func wrongStore(s scene) {
	wire, url := s.proxied()
	wire.Refuse()
	away := s.worker(url).ask(s.key)
	denied := s.worker(strings.Replace(guardedStore(s.T), "secret", "mistake", 1)).ask(s.key).want("PawlError")
	if !strings.Contains(denied, "WRONGPASS") || strings.Contains(denied, "mistake") {
		s.Errorf("got %q, want the refusal of Redis and no password", denied)
	}
	s.wantText(denied, "check the user name in the URL that you pass to Client")
	if strings.Contains(denied, " --") {
		s.Errorf("got %q, want no flag of the CLI", denied)
	}
	s.wantText(away.want("UnavailableError"), url)
}

func missingPassword(s scene) {
	for login, hint := range map[string]string{"": "the URL that you pass to Client", "secret@": "the colon before it is missing"} {
		denied := s.worker(strings.Replace(guardedStore(s.T), ":secret@", login, 1)).ask(s.key).want("PawlError")
		s.wantText(denied, hint)
		if strings.Contains(denied, "--password-file") || strings.Contains(denied, "secret") {
			s.Errorf("got %q, want no flag and no password", denied)
		}
	}
}

// Some stores tie a lock to a session or an open file, which is closed when the private server dies.
func TestALockOutlivesItsPrivateServerOnEachStore(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) string{
		"file":   func(t *testing.T) string { return "file://" + t.TempDir() },
		"sqlite": func(t *testing.T) string { return "sqlite://" + t.TempDir() + "/locks.db" },
		"postgres": func(t *testing.T) string {
			testserver.Require(t, "postgres", "psql")
			url := "postgres://postgres@" + testserver.SharedPostgres(t).Addr + "/postgres?sslmode=disable"
			output(t, exec.Command("sh", "-c", `pawl sql --dialect postgres | psql "$0"`, url))
			return url
		},
		"etcd":      func(t *testing.T) string { return "etcd://" + testserver.SharedEtcd(t, false).Addr },
		"nats":      func(t *testing.T) string { return "nats://" + testserver.SharedNATS(t).Addr },
		"zookeeper": func(t *testing.T) string { return "zk://" + testserver.SharedZooKeeper(t).Addr },
		"redlock": func(t *testing.T) string {
			hosts := []string{startOnRedis(t), startOnRedis(t), startOnRedis(t)}
			return "redlock+redis://" + strings.ReplaceAll(strings.Join(hosts, ","), "redis://", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const ttl = 15_000
			l := newLauncher(t)
			w := startWorker(t, "threads", object{"url": open(t), "program": l.path})
			holder := w.hold("k", "ttl", ttl)
			l.kill()
			w.ask("k", "wait", ttl+1000).want("LockHeldError")
			holder.leave()
			w.hold("k").leave()
		})
	}
}
