//go:build unix

package lab

import (
	"bytes"
	_ "embed"
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// clockSteps returns the scenarios in which the clock of a Redlock server jumps. That matters because
// Redis expires keys by the wall clock.
func clockSteps() []Scenario {
	return []Scenario{
		{
			Name: "redlock-clock", Title: "Do-it-yourself Redlock: the clock of one of three servers is set forward", Store: "Redis",
			Guarantee: "Expiry", Predicted: []Anomaly{TwoHolders, LostUpdate}, play: jumps,
		},
		{
			Name: "redlock-clock-pawl", Title: "Redlock with pawl: the clock of one of three servers is set forward", Store: "Redis",
			Guarantee: "Expiry", play: jumpIsNoticed,
		},
	}
}

// ahead is how far a clock is set forward. It exceeds every TTL.
const ahead = 2 * long

func jumps(s *stage) {
	c := s.clocks()
	nodes := s.servers(c)
	a, b := nodes[0].diy("A"), nodes[0].diy("B")
	account := s.account(nil)

	a.lockMost(nodes[0], nodes[1])
	read := account.read("A", "")
	c.set(nodes[1])
	b.lockMost(nodes...)
	account.write("B", pawl.Token{}, account.read("B", ""), 5)
	account.write("A", pawl.Token{}, read, 10)
}

func jumpIsNoticed(s *stage) {
	c := s.clocks()
	nodes := s.servers(c)
	if c.library == "" {
		panic(skipped{"needs a C compiler and Linux, to set the clock of a single server: " + c.why.Error()})
	}
	a, wires := s.majority("A", nodes, unguarded())
	b, _ := s.majority("B", nodes, unguarded())
	account := s.account(nil)

	wires[2].cut(s)
	a.attempt()
	read := account.read("A", ". It could not reach n3, and did not need to")
	c.set(nodes[1])
	b.attempt(pawl.ErrHeld)
	account.write("A", a.lease.Token(), read, 10)
}

//go:embed clock/shift.c
var shiftSource []byte

// clocks sets the wall clock of each server separately. A server must be started with the variables
// that [clocks.env] returns.
type clocks struct {
	s       *stage
	dir     string // has one file per server, which holds the offset of its clock
	library string // the shared library that the servers preload; empty if it is unavailable
	why     error  // why the library is unavailable
}

// clocks compiles the library that shifts a server's clock. If it can't, the result records why.
func (s *stage) clocks() *clocks {
	dir, err := os.MkdirTemp("", "pawl-lab-")
	s.must("create a directory", err)
	s.atEnd(func() { os.RemoveAll(dir) })
	c := &clocks{s: s, dir: dir}
	if runtime.GOOS != "linux" {
		c.why = errors.New("this is " + runtime.GOOS)
		return c
	}
	const library = "shift.so"
	build := exec.CommandContext(s.ctx, "cc", "-shared", "-fPIC", "-O2", "-x", "c", "-o", filepath.Join(dir, library), "-")
	build.Stdin = bytes.NewReader(shiftSource)
	build.Env = append(os.Environ(), "TMPDIR="+dir) // if the compiler is killed, its temporary files are removed with dir
	build.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	build.Cancel = func() error { return syscall.Kill(-build.Process.Pid, syscall.SIGKILL) } // kill the process group, because cc starts child processes
	if out, err := build.CombinedOutput(); err != nil {
		c.why = errors.New(strings.TrimSpace(err.Error() + " " + string(out)))
		return c
	}
	// LD_PRELOAD splits its value at spaces, and the absolute path may contain one. The path is therefore
	// relative to a server's working directory, which is a sibling of dir.
	c.library = filepath.Join("..", filepath.Base(dir), library)
	return c
}

// env returns the environment variables that make the named server use the adjustable clock.
func (c *clocks) env(name string) []string {
	if c == nil || c.library == "" {
		return nil
	}
	c.put(name, 0)
	return []string{"LD_PRELOAD=" + c.library, "PAWL_LAB_CLOCK=" + c.file(name)}
}

// try tests whether the preloaded library really shifts the clock of server r, and stops using the
// library if not. Preloading can fail because some systems don't execute files from the temporary
// directory, and because some servers are statically linked.
func (c *clocks) try(r *server) {
	if c == nil || c.library == "" {
		return
	}
	c.put(r.name, ahead)
	if c.lead(r) < ahead/2 {
		c.library, c.why = "", errors.New("the server does not load the clock library that was built in "+os.TempDir())
	}
	c.put(r.name, 0)
}

// lead returns how far the clock of r is ahead of this process's clock.
func (c *clocks) lead(r *server) time.Duration {
	now, err := r.rdb.Time(c.s.ctx).Result()
	c.s.must("ask "+r.name+" for the time", err)
	return time.Until(now)
}

func (c *clocks) file(name string) string { return filepath.Join(c.dir, name) }

func (c *clocks) put(name string, lead time.Duration) {
	f, err := os.OpenFile(c.file(name), os.O_CREATE|os.O_WRONLY, 0o600) // no O_TRUNC, because the server must never read an empty file
	c.s.must("set the clock of "+name, err)
	defer f.Close()
	_, err = f.Write(binary.NativeEndian.AppendUint64(nil, uint64(lead)))
	c.s.must("set the clock of "+name, err)
}

// set moves the clock of server r forward. If the clock-shifting library is unavailable, set simulates
// the jump's effect instead, by expiring the lock on r.
func (c *clocks) set(r *server) {
	if c.library == "" {
		c.s.must("expire the lock on "+r.name, r.rdb.Expire(c.s.ctx, key, 0).Err())
		c.s.record(r.name, Note, "is forced to expire the lock, to simulate a clock jump of %v. Its clock can't be set here: %s", ahead, plain.Text(c.why.Error()))
		return
	}
	c.put(r.name, ahead)
	if c.lead(r) < ahead/2 {
		c.s.must("set the clock of "+r.name, errors.New("the clock did not change"))
	}
	c.s.record(r.name, Note, "has its clock set forward by %v, so the lock expires on this server", ahead)
}
