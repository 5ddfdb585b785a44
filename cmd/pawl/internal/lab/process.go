//go:build unix

package lab

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	"github.com/pawlock/pawl"
)

// A process is a client that runs as a child process, so that it can be paused or killed at any point.
// After each step, the child reports what it did, and waits for [process.goOn].
type process struct {
	*program
	s        *stage
	name     string
	to       *os.File
	from     *json.Decoder
	believes bool
	token    pawl.Token
	trouble  Trouble
}

// A step is a child process's report of one action.
type step struct {
	Kind  Kind   `json:"kind"`
	Text  string `json:"text"`
	Token uint64 `json:"token,omitempty"`
}

// process adds a client that runs the named behaviour in a child process, against the store at url.
func (s *stage) process(name, behaviour, url string) *process {
	if len(s.options.Client) == 0 {
		panic(skipped{"needs a separate process for the client"})
	}
	args := append(s.options.Client[1:len(s.options.Client):len(s.options.Client)], behaviour, url, name)
	c := &process{program: s.program(s.options.Client[0], args...), s: s, name: name}
	in, to, err := os.Pipe()
	s.must("create a pipe", err)
	from, out, err := os.Pipe()
	s.must("create a pipe", err)
	s.atEnd(func() { to.Close(); from.Close() })
	c.in, c.out, c.to, c.from = in, out, to, json.NewDecoder(bufio.NewReader(from))
	s.join(c)
	return c
}

// begin starts the child process, unless it was already started.
func (c *process) begin() {
	if c.cmd != nil || c.trouble == Dead {
		return
	}
	err := c.start()
	c.in.Close()
	c.out.Close()
	c.s.must("start "+c.name, err)
}

// stand implements lane. A paused process keeps its belief that it holds the lock.
func (c *process) stand() ActorState {
	return ActorState{Name: c.name, Role: Client, Believes: c.believes, Trouble: c.trouble}
}

// next waits for the child's next step, and records it. The first call starts the child.
func (c *process) next() step {
	c.begin()
	var done step
	if err := c.from.Decode(&done); err != nil {
		<-c.ended
		c.s.must(c.name+" continues", fmt.Errorf("%w: %w", err, c.gone()))
	}
	switch done.Kind {
	case Granted:
		c.believes, c.token = true, pawl.Token{Key: lockName, Number: done.Token}
	case Released:
		c.believes = false
	}
	c.s.record(c.name, done.Kind, "%s", done.Text)
	return done
}

// goOn lets the child continue to its next step.
func (c *process) goOn() {
	_, err := fmt.Fprintln(c.to)
	c.s.must(c.name+" continues", err)
}

// crash kills the child. A dead client no longer counts as believing that it holds the lock.
func (c *process) crash(where string) {
	c.kill()
	c.believes, c.trouble = false, Dead
	c.s.record(c.name, Note, "is killed %s", where)
}

// stop pauses the child with SIGSTOP. If it believed that it held the lock, it still does.
func (c *process) stop(why string) {
	c.s.must("stop "+c.name, c.freeze())
	c.trouble = Frozen
	c.s.record(c.name, Note, "is paused, %s", why)
}

// wake resumes the child after stop.
func (c *process) wake() {
	c.trouble = Fine
	c.s.must("wake "+c.name, c.thaw())
}
