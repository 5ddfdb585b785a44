//go:build unix

package lab

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	"github.com/pawlock/pawl"
)

// A process is a client that runs by itself, so that it can be stopped and killed at any
// point. After each step it tells what it has done, and waits to be told to go on.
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

// A step is what a process has done.
type step struct {
	Kind  Kind   `json:"kind"`
	Text  string `json:"text"`
	Token uint64 `json:"token,omitempty"`
}

// process adds a client that does what the named behaviour says, with the lock in the
// store of url.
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

// begin starts the client, if it has not been.
func (c *process) begin() {
	if c.cmd != nil || c.trouble == Dead {
		return
	}
	err := c.start()
	c.in.Close()
	c.out.Close()
	c.s.must("start "+c.name, err)
}

// stand implements lane. A process that is stopped still believes the same as before.
func (c *process) stand() ActorState {
	return ActorState{Name: c.name, Role: Client, Believes: c.believes, Trouble: c.trouble}
}

// next waits for the next step, and writes it down. The first one starts the client.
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

// goOn tells it to go on.
func (c *process) goOn() {
	_, err := fmt.Fprintln(c.to)
	c.s.must(c.name+" continues", err)
}

// crash kills the client, which believes nothing any more.
func (c *process) crash(where string) {
	c.kill()
	c.believes, c.trouble = false, Dead
	c.s.record(c.name, Note, "is killed %s", where)
}

// stop stops the client, which believes what it did.
func (c *process) stop(why string) {
	c.s.must("stop "+c.name, c.freeze())
	c.trouble = Frozen
	c.s.record(c.name, Note, "is paused, %s", why)
}

// wake lets it go on after stop.
func (c *process) wake() {
	c.trouble = Fine
	c.s.must("wake "+c.name, c.thaw())
}
