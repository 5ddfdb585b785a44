//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pawlock/pawl/test/partitions/journal"
)

const (
	ttl           = 9 * time.Second
	startLimit    = 2 * time.Minute
	recoveryLimit = 75 * time.Second // after a fault, every client must lock again within this time
)

// A run is one store's servers and clients, in the namespaces of this process.
type run struct {
	options
	store       store
	random      *rand.Rand
	servers     []host
	clientHosts []host
	journal     *journal.Reader
}

// runStore injects the faults, prints what the clients saw, and returns an error if that is wrong.
func runStore(s store, o options) error {
	log.SetPrefix(s.name + ": ")
	r := &run{options: o, store: s, random: rand.New(rand.NewPCG(o.seed, 0))}
	planned := plan(s, o.faults, r.random)
	if len(planned) == 0 {
		return fmt.Errorf("none of the faults %v applies to this store: choose other STORES or FAULTS", o.faults)
	}
	r.servers, r.clientHosts = r.newHosts("server", 0, s.servers), r.newHosts("client", 100, 2)
	if err := createNetwork(o.dir, slices.Concat(r.servers, r.clientHosts)); err != nil {
		return err
	}
	if err := r.startServers(); err != nil {
		return err
	}
	if err := r.startClients(); err != nil {
		return err
	}
	var episodes []episode
	for _, f := range planned {
		time.Sleep(r.between(2*time.Second, 4*time.Second))
		e, err := r.inject(f)
		if err != nil {
			return fmt.Errorf("%s: %w", f, err)
		}
		episodes = append(episodes, e)
	}
	events, err := r.journal.Events()
	if err != nil {
		return err
	}
	result := outcome{store: s, clients: r.clientsOn(r.clientHosts...), episodes: episodes, events: events}
	fmt.Printf("\n%s, seed %d\n%s\n", s, o.seed, result.report())
	return result.check()
}

func (r *run) newHosts(prefix string, offset, n int) (hosts []host) {
	for i := 1; i <= n; i++ {
		name := fmt.Sprint(prefix, i)
		hosts = append(hosts, host{name, offset + i, filepath.Join(r.dir, name)})
	}
	return hosts
}

func (r *run) startServers() error {
	for _, h := range r.servers {
		if err := r.store.start(h, r.servers); err != nil {
			return err
		}
	}
	if r.store.prepare != nil {
		if err := r.store.prepare(r.servers); err != nil {
			return err
		}
	}
	var last error
	err := await("the first lock", startLimit, func() bool {
		last = r.clientHosts[0].run("pawl", "run", "--url", r.store.url(r.servers), "--ttl", ttl.String(), "first", "--", "true")
		return last == nil
	})
	return errors.Join(err, last)
}

func (r *run) startClients() error {
	path := filepath.Join(r.dir, "journal")
	output, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer output.Close()
	input, err := os.Open(path)
	if err != nil {
		return err
	}
	r.journal = journal.NewReader(input)
	for n, h := range r.clientHosts {
		clients := r.clientsOn(h)
		for i, client := range clients {
			program := []string{filepath.Join(r.programs, "client")}
			if client == "ioredis@"+h.name {
				program = []string{"node", filepath.Join(r.programs, "partition-client.mjs")}
			}
			long := fmt.Sprint(journal.Long, "/", (i+n)%len(clients)) // its rival is of another kind
			args := append(program, client, r.store.url(r.servers), fmt.Sprint(ttl.Seconds()), journal.Contended, journal.Fresh, long)
			if err := h.startWithOutput(output, args...); err != nil {
				return err
			}
		}
	}
	return r.awaitLocks(0, startLimit)
}

// clientsOn returns the names of the clients on the hosts.
func (r *run) clientsOn(hosts ...host) (names []string) {
	for _, h := range hosts {
		for _, kind := range append([]string{"go", "cli"}, r.store.clients...) {
			names = append(names, kind+"@"+h.name)
		}
	}
	return names
}

// inject starts a fault, ends it, and gives the clients time to recover.
func (r *run) inject(f fault) (episode, error) {
	v, err := r.chooseVictims()
	if err != nil {
		return episode{}, err
	}
	begin := func() error { return setRules(f.rules(v)) }
	heal := func() error { return setRules("") }
	if f.rules == nil {
		begin = v.leader.powerOff
		heal = func() error { return errors.Join(v.leader.powerOn(), r.store.start(v.leader, r.servers)) }
	}
	length := cmp.Or(f.length, r.between(ttl*8/5, ttl*12/5))
	e := episode{fault: f, began: journal.Now()}
	if f.served != nil {
		e.served = r.clientsOn(f.served(v)...)
		length += r.store.pause
	}
	log.Printf("%s for %.0f s at %.1f (leader %s, follower %s, client %s)", f, length.Seconds(), e.began.Seconds(), v.leader, v.follower, v.client)
	if err := begin(); err != nil {
		return e, err
	}
	time.Sleep(length)
	if err := heal(); err != nil {
		return e, err
	}
	e.healed = journal.Now()
	_ = r.awaitLocks(e.healed, recoveryLimit) // outcome.check names the clients that got none
	e.ended = journal.Now()
	return e, nil
}

// chooseVictims first waits until the servers have recovered from the previous fault. Otherwise two
// of them could be out of service, and the rest would be no majority.
func (r *run) chooseVictims() (victims, error) {
	v := victims{servers: r.servers, clients: r.clientHosts, lossPercent: 10 + r.random.IntN(21)}
	v.client = r.clientHosts[r.random.IntN(len(r.clientHosts))]
	leader := r.random.IntN(len(r.servers))
	if r.store.leads != nil {
		err := await("a leader and healthy servers", startLimit, func() bool {
			leader = slices.IndexFunc(r.servers, r.store.leads)
			return leader >= 0 && !slices.ContainsFunc(r.servers, func(h host) bool { return !r.store.healthy(h) })
		})
		if err != nil {
			return v, err
		}
	}
	v.leader, v.follower = r.servers[leader], r.servers[leader]
	if followers := without(r.servers, v.leader); len(followers) > 0 {
		v.follower = followers[r.random.IntN(len(followers))]
	}
	return v, nil
}

// awaitLocks waits until every client has had the contended key and a fresh one since the given time.
func (r *run) awaitLocks(since, limit time.Duration) error {
	var readErr error
	err := await("every client to lock", limit, func() bool {
		var o outcome
		o.events, readErr = r.journal.Events()
		return len(o.starved(r.clientsOn(r.clientHosts...), since, journal.Now())) == 0
	})
	return errors.Join(err, readErr)
}

func (r *run) between(least, most time.Duration) time.Duration {
	return least + time.Duration(r.random.Int64N(int64(most-least)))
}

// await polls until done returns true.
func await(what string, limit time.Duration, done func() bool) error {
	for deadline := time.Now().Add(limit); !done(); time.Sleep(500 * time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("waited %v for %s", limit, what)
		}
	}
	return nil
}
