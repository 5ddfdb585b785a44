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

// clockSteps is what becomes of Redlock when the clock of a server is set: Redis has TTLs end
// by the wall clock.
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

// ahead is how far a clock is set: beyond the end of all TTLs.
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
	a, wires := s.majority("A", nodes, nil)
	b, _ := s.majority("B", nodes, nil)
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

// clocks are what servers go by that are started with their env. Each can be set alone.
type clocks struct {
	s       *stage
	dir     string // has a file for each server, which tells how far it is ahead
	library string // that is preloaded into the servers; empty if there is none
	why     error  // there is none
}

// clocks builds the library, where that can be done.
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
	build.Env = append(os.Environ(), "TMPDIR="+dir) // if the build is killed, its files are removed with the rest
	build.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	build.Cancel = func() error { return syscall.Kill(-build.Process.Pid, syscall.SIGKILL) } // it works through others
	if out, err := build.CombinedOutput(); err != nil {
		c.why = errors.New(strings.TrimSpace(err.Error() + " " + string(out)))
		return c
	}
	c.library = filepath.Join("..", filepath.Base(dir), library) // from where servers run: a space in the whole path would end it
	return c
}

// env returns what the environment of a server needs.
func (c *clocks) env(name string) []string {
	if c == nil || c.library == "" {
		return nil
	}
	c.put(name, 0)
	return []string{"LD_PRELOAD=" + c.library, "PAWL_LAB_CLOCK=" + c.file(name)}
}

// try does without the library if the server r does: there are systems that run nothing from a
// directory for temporary files, and servers that are linked statically.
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

// lead returns how far the clock of a server is ahead.
func (c *clocks) lead(r *server) time.Duration {
	now, err := r.rdb.Time(c.s.ctx).Result()
	c.s.must("ask "+r.name+" for the time", err)
	return time.Until(now)
}

func (c *clocks) file(name string) string { return filepath.Join(c.dir, name) }

func (c *clocks) put(name string, lead time.Duration) {
	f, err := os.OpenFile(c.file(name), os.O_CREATE|os.O_WRONLY, 0o600) // it must not be empty for a moment
	c.s.must("set the clock of "+name, err)
	defer f.Close()
	_, err = f.Write(binary.NativeEndian.AppendUint64(nil, uint64(lead)))
	c.s.must("set the clock of "+name, err)
}

// set sets the clock of a server forward. Without a library it has the lock end there,
// which is what the clock would do.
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
