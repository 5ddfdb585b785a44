package world

import (
	"strconv"
	"sync"
	"time"
)

// trouble starts injecting the configured faults.
func (w *World) trouble() {
	f := w.cfg.Faults
	w.often(f.Pauses, "pause", 1500*time.Millisecond, func(l luck) {
		d := l.upTo(3 * TTL)
		if l.chance(0.5) {
			d = l.upTo(TTL / 3)
		}
		w.victim(l).Pause(d)
	})
	w.often(f.Partitions, "cut", 800*time.Millisecond, func(l luck) {
		var cut []int
		switch l.IntN(4) {
		case 0: // reconnect to all servers
		case 1:
			cut = l.Perm(len(w.servers))
		default:
			cut = l.Perm(len(w.servers))[:1+l.IntN(len(w.servers))]
		}
		w.victim(l).Cut(cut...)
	})
	w.often(w.cfg.Mutant.WallClock, "wall", time.Second, func(l luck) { w.victim(l).clock.setBack(l.upTo(TTL)) })
	w.often(f.Freezes, "freeze", 2*time.Second, func(l luck) { w.server(l).Freeze(l.upTo(1500 * time.Millisecond)) })
	w.often(f.Steps, "step", 2*time.Second, func(l luck) { w.server(l).Step(l.about(2 * time.Second)) })
	w.often(f.Restarts, "snapshot", time.Second, func(l luck) { w.server(l).Snapshot() })
	w.often(f.Restarts, "restart", 2*time.Second, func(l luck) {
		n := 1
		if f.Together {
			n += l.IntN(len(w.servers))
		}
		for _, i := range l.Perm(len(w.servers))[:n] {
			w.servers[i].Restart(l.upTo(300*time.Millisecond)+l.apart(), l.chance(0.5))
		}
	})
}

// victim picks a client for the next fault, with a bias towards the key's latest holder.
func (w *World) victim(l luck) *Client {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.leases); n > 0 && l.chance(0.6) {
		return w.leases[n-1].client
	}
	return w.clients[l.IntN(len(w.clients))]
}

func (w *World) server(l luck) *Server { return w.servers[l.IntN(len(w.servers))] }

// often calls f repeatedly until the workload ends, at random intervals whose mean is every. It does
// nothing unless yes is set.
func (w *World) often(yes bool, name string, every time.Duration, f func(luck)) {
	if !yes {
		return
	}
	go func() {
		for n := 0; ; n++ {
			l := w.luck(name, strconv.Itoa(n))
			time.Sleep(l.upTo(2*every) + l.apart())
			if w.now() > w.cfg.For {
				return
			}
			f(l)
		}
	}()
}

// faults returns the faults that currently apply to messages.
func (w *World) faults() Faults {
	if w.calm.Load() {
		return Faults{}
	}
	return w.cfg.Faults
}

// recovery is how long clients may need to acquire the key after the faults have stopped. For part of
// that time, restarted servers are quarantined, and servers whose clocks jumped have no vote.
const recovery = 15 * TTL

// aftermath stops the faults, and checks that each client acquires the key within the recovery time. A
// client that is still stuck by then would be stuck forever.
func (w *World) aftermath() {
	w.calm.Store(true)
	for _, s := range w.servers {
		s.correct()
	}
	var all sync.WaitGroup
	for i, c := range w.clients {
		c.Cut()
		all.Go(func() {
			time.Sleep(time.Duration(i) * time.Millisecond)
			for began := w.now(); w.now()-began < recovery; {
				if h := c.Acquire(recovery); h != nil { // fails early if no server responds for a TTL
					h.Release()
					return
				}
			}
			w.violate(L1, "all is well for %v, and %s has not got the key", recovery, c.name)
		})
	}
	all.Wait()
}
