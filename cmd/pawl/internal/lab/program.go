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

// A program is a child process of a scenario, usually a server. It has its own working directory.
type program struct {
	path    string
	args    []string
	env     []string // variables that the child gets in addition to pawl's environment
	dir     string
	in, out *os.File // the child's ends of its stdin and stdout pipes; if nil, the child has no input and writes to its log file

	cmd   *exec.Cmd
	ended chan struct{} // closed when cmd has exited
}

// program prepares a child process without starting it. When the scenario ends, the process is killed
// and its directory is removed.
func (s *stage) program(path string, args ...string) *program {
	p := &program{path: path, args: args, dir: s.directory()}
	s.atEnd(p.kill)
	return p
}

// installed returns the path of the first of names that is in PATH. If none is, it skips the scenario.
func (s *stage) installed(names ...string) string {
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	panic(skipped{"needs " + strings.Join(names, " or ") + ", which is not installed"})
}

// start starts the process, or restarts it after it has exited. On Linux, the kernel kills it if pawl
// dies.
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
		// Linux sends Pdeathsig when the thread that started the child exits, so keep this thread alive.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // the exit status does not matter: the child is normally killed
			close(ended)
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	p.cmd, p.ended = cmd, ended
	return nil
}

// kill kills the process with SIGKILL, to simulate a crash, and waits for it to exit.
func (p *program) kill() {
	if p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Kill() // fails if the process has already exited
	<-p.ended
	p.cmd = nil
}

// freeze pauses the process with SIGSTOP, which it can't notice, and waits until it has stopped.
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

// thaw resumes the process after freeze.
func (p *program) thaw() error { return p.cmd.Process.Signal(syscall.SIGCONT) }

// gone returns an error if the process has exited, and nil while it is running. The error quotes the last
// line of the process's log.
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

// ports reserves n TCP ports of 127.0.0.1 until the scenario ends, even while its servers are down.
//
// To reserve a TCP port, it binds the UDP port with the same number. Other scenarios and pawl's test
// servers follow the same convention, and so skip a port whose UDP number is bound. The ports are below
// the ephemeral range, so outgoing connections don't take them.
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
