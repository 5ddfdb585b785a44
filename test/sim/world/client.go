package world

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/quorum"
)

// A Client is a process that wants the key: the real client, on a store that it
// reaches by simulated wires.
type Client struct {
	world  *World
	number int
	name   string
	clock  *clock
	wires  []*wire
	store  driver.Backend
	pawl   *pawl.Client
}

func newClient(w *World, number int) *Client {
	c := &Client{world: w, number: number, name: fmt.Sprintf("c%d", number), clock: &clock{start: w.start}}
	if w.cfg.Faults.Rates {
		c.clock.rate = w.luck(c.name, "rate").Float64()*0.008 - 0.004
	}
	nodes := make([]quorum.Node, len(w.servers))
	for i, h := range w.servers {
		x := &wire{client: c, server: h, name: c.name + "-" + h.name}
		c.wires = append(c.wires, x)
		nodes[i] = quorum.Node{Name: h.name, Backend: x}
	}
	c.store = c.wires[0]
	if len(nodes) > 1 {
		b, err := quorum.New(nodes, &quorum.Options{MaxTTL: TTL, Observer: &quorum.Observer{Decided: w.decided}})
		if err != nil {
			panic(err) // the options are ours
		}
		c.store = renewalCheck{b, w}
	}
	c.store = unhurried{inheritanceCount{c.store, w}, c}
	if w.cfg.Mutant.ValidityFromReply {
		c.store = lenient{c.store}
	}
	var err error
	c.pawl, err = pawl.New(c.store, c.options())
	if err != nil {
		panic(err) // the options are ours
	}
	return c
}

// options returns the client's, by the dice where they vary.
func (c *Client) options() *pawl.Options {
	o := &pawl.Options{TTL: TTL, Label: c.name, Clock: c.clock, Observer: &pawl.Observer{Renewed: c.renewed}}
	if c.world.cfg.Varied {
		l := c.world.luck(c.name, "options")
		if l.chance(0.5) {
			o.TTL, o.Grace = TTL/2, l.upTo(TTL/4)
		}
		o.Handover = []int{0, 1, 2}[l.IntN(3)]
		o.MaxHold = []time.Duration{0, 0, TTL * 3 / 2}[l.IntN(3)]
		o.MinHold = []time.Duration{0, 0, TTL / 20}[l.IntN(3)]
	}
	return o
}

// decided counts what a quorum has granted.
func (w *World) decided(d quorum.Decision) {
	if d.Op != "acquire" || d.Outcome != "won" {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if d.Rounds > 1 {
		w.report.Confirmed++
	}
}

// context returns one under which the client's pauses depend on the seed.
func (c *Client) context() context.Context {
	return dice.With(context.Background(), func() uint64 { return c.world.luck(c.name, "dice").Uint64() })
}

// close ends the client as a process does that is told to.
func (c *Client) close() {
	if err := c.pawl.Close(); err != nil {
		c.world.tell(c.name, "close: %v", err)
	}
	_ = c.store.Close() // of no backend here does it fail
}

// Pause stops the process for d. Its goroutines may run meanwhile, but nobody outside can
// see it: they send nothing and get no answers, and their clock stands still.
func (c *Client) Pause(d time.Duration) { c.stop(d, "is stopped for %v") }

func (c *Client) stop(d time.Duration, how string) {
	if c.clock.stop(c.world.now(), d, c.world.cfg.Faults.Blind) {
		c.world.tell(c.name, how, d)
	}
}

// move stops the process when it has an answer that it has not read yet, and cuts it off
// when it goes on. The same happens to a virtual machine that moves to another host.
func (c *Client) move(d time.Duration) {
	c.Pause(d)
	time.AfterFunc(d, func() {
		if c.world.calm.Load() {
			return
		}
		all := make([]int, len(c.wires))
		for i := range all {
			all[i] = i
		}
		c.Cut(all...)
		time.AfterFunc(TTL, func() { c.Cut() })
	})
}

// awake waits until the process runs. Goroutines that were stopped together go on one
// after the other, in an order from the dice.
func (c *Client) awake(l luck) {
	for {
		d := c.clock.stopped() - c.world.now()
		if d <= 0 {
			return
		}
		time.Sleep(d + l.apart())
	}
}

// step waits until the client may do the next thing, which takes a moment.
func (c *Client) step(l luck) {
	time.Sleep(l.apart())
	c.awake(l)
}

// Cut cuts the client off from the servers of these numbers, and from no others.
func (c *Client) Cut(hosts ...int) {
	for i, x := range c.wires {
		cut := false
		for _, h := range hosts {
			cut = cut || h == i
		}
		if x.cut.Swap(cut) != cut {
			word := "reaches %s again"
			if cut {
				word = "is cut off from %s"
			}
			c.world.tell(c.name, word, x.server.name)
		}
	}
}

// Delay adds d to the way of each request that the client sends to that server from now on.
func (c *Client) Delay(server int, d time.Duration) { c.wires[server].detour.Store(int64(d)) }

// Deafen loses all answers to the client from now on, or no more of them.
func (c *Client) Deafen(deaf bool) {
	word := "hears answers again"
	if deaf {
		word = "hears no answers"
	}
	c.world.tell(c.name, "%s", word)
	for _, x := range c.wires {
		x.deaf.Store(deaf)
	}
}

// reason says in a word why a lease has ended, or why there is none.
func reason(err error) string {
	var lost *pawl.LostError
	switch {
	case errors.As(err, &lost):
		return lost.Error()
	case errors.Is(err, pawl.ErrReleased):
		return "released"
	case errors.Is(err, pawl.ErrHeld):
		return "held"
	case errors.Is(err, context.DeadlineExceeded):
		return "out of patience"
	}
	return "trouble with the store"
}
