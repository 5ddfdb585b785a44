//go:build unix

package lab

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

// A program is a process that runs for a scenario, a server mostly, with a directory of
// its own.
type program struct {
	path    string
	args    []string
	env     []string // besides that of this process
	dir     string
	in, out *os.File // its ends of pipes; nil: nothing to read, and out goes to the log

	cmd   *exec.Cmd
	ended chan struct{} // closed once cmd has
}

// program prepares a process, whose files go to a directory that is removed with
// it at the end.
func (s *stage) program(path string, args ...string) *program {
	p := &program{path: path, args: args, dir: s.directory()}
	s.atEnd(p.kill)
	return p
}

// installed returns the first of the programs that is there, and skips the scenario
// if none is.
func (s *stage) installed(names ...string) string {
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	panic(skipped{"needs " + strings.Join(names, " or ") + ", which is not installed"})
}

// start starts the process, or starts it again after its end. The kernel kills it if
// this one dies.
func (p *program) start() error {
	log, err := os.OpenFile(p.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(p.path, p.args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = p.dir, append(os.Environ(), p.env...), attributes()
	cmd.Stdout, cmd.Stderr = log, log
	if p.in != nil {
		cmd.Stdin, cmd.Stdout = p.in, p.out
	}
	started, ended := make(chan error), make(chan struct{})
	go func() {
		// The kernel takes the end of the thread for that of the process.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // that it was killed
			close(ended)
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	p.cmd, p.ended = cmd, ended
	return nil
}

// kill ends the process at once, as a crash does.
func (p *program) kill() {
	if p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Kill() // or it has ended
	<-p.ended
	p.cmd = nil
}

// freeze stops the process where it stands, and returns when it does. It does not notice.
func (p *program) freeze() error {
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	var status syscall.WaitStatus
	for {
		_, err := syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return err
		case !status.Stopped():
			return fmt.Errorf("%s has exited", filepath.Base(p.path))
		default:
			return nil
		}
	}
}

// thaw lets it go on.
func (p *program) thaw() error { return p.cmd.Process.Signal(syscall.SIGCONT) }

// gone returns an error that has the last words of the process if it has ended.
func (p *program) gone() error {
	select {
	case <-p.ended:
	default:
		return nil
	}
	text, _ := os.ReadFile(p.log())
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return fmt.Errorf("%s has exited: %s", filepath.Base(p.path), lines[len(lines)-1])
}

func (p *program) log() string { return filepath.Join(p.dir, "log") }

// ports returns ports of 127.0.0.1 that belong to the scenario until its end, even while
// its servers are down. To reserve a port, it holds the UDP port of the same number, and
// every program that looks for ports here asks for that first. The ports are below those
// that the system gives to outgoing connections.
func (s *stage) ports(n int) []int {
	var ports []int
	for tries := 0; len(ports) < n; tries++ {
		port := 10000 + rand.IntN(22000)
		mark, err := reserve(port)
		if err == nil {
			ports = append(ports, port)
			s.atEnd(func() { mark.Close() })
		} else if tries > 1000 {
			s.must("find a free port", err)
		}
	}
	return ports
}

func reserve(port int) (net.PacketConn, error) {
	addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	mark, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, errors.Join(err, mark.Close())
	}
	return mark, l.Close()
}
