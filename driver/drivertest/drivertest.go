// Package drivertest is the conformance suite for pawl's backends. Each subtest of [Run] tests one
// guarantee, under the name that it has in docs/reference/guarantees.md. The guarantees that
// concern only backend authors are described below.
//
// The suite uses only the store's responses and the test's clock, and never retries a check. If the
// test or the store pauses for longer than a TTL, a check accepts any result that the contract
// allows after such a pause. For the strictest results, also run the suite on a virtual clock, if
// your store supports one.
//
// # On the real clock
//
// A real store's clock keeps running while the test is paused. A check therefore reads the clock
// before each request and after its response, and draws only conclusions that are true even after a
// pause:
//
//   - A holder's claim lasts at least one TTL from the moment when the holder sent its request. If
//     another client gets the key before that, the store is wrong, however slow the machine was.
//   - An answer counts as too late only after a generous time, Harness.Prompt.
//   - If a check needs a claim to expire, it acquires the claim with a long TTL, and then shortens
//     the TTL with Renew. That way the acquire succeeds, however slow the store is.
//   - If a check tests the TTL of the acquire itself, Acquire may fail once that TTL is over. In
//     the same way, an error of Renew or Release is wrong only before the holder's own deadline.
//   - A store may skip a waiter that does not respond when its turn comes. Overtaking a waiter
//     therefore fails a check only while the key has no room for that waiter, and for 400 ms after
//     that.
//
// A few checks need a claim with a short TTL to be alive. If a pause outlasts that TTL, they skip
// the assertions that depend on it, and pass. In virtual time they always check everything.
//
// On the real clock, the suite limits how many checks run concurrently. A new check starts only
// while fewer than 23 are running, and fewer than four are active. A check is not active while it
// sleeps, or waits for a background acquire. A slow machine therefore runs fewer checks at a time.
// The limit applies only to starting: a check that wakes up continues immediately, because its
// short-lived claims would otherwise expire.
//
// # The file of each guarantee
//
//   - exclusion.go: Exclusion, Ownership, Idempotence
//   - expiry.go: Expiry, Renewal, Keep
//   - shares.go: ReaderWriter, Counting
//   - downgrade.go: Downgrade
//   - fairness.go: Fairness
//   - wakeup.go: Wakeup
//   - withdrawal.go: Withdrawal, LateRequest
//   - tokens.go: Fencing, Floors, Blocks
//   - keys.go: AnyKey
//   - inspect.go: Listing, Revocation
//   - durability.go: Durability
//   - validation.go: Validation, Traits
//   - histories.go: History
//
// # Floors
//
// A client can make the later tokens of a key start above a given number, the floor. An acquire can
// propose a token, and a renewal can raise the key's token counter. Neither can lower the counter.
// A quorum and a move to another store need floors. The store ignores a proposed token that is far
// ahead, so a wrong clock can't use up the numbers. The store does not check the number in a
// renewal.
//
// Broken by: anything that breaks Fencing.
//
// # Blocks
//
// A grant can reserve a block of several tokens, which the client uses for hand-overs among its
// goroutines. The next grant gets a token above that block. On ZooKeeper, a user who may not write
// the node %kept gets only one token for each grant.
//
// Broken by: anything that breaks Fencing.
//
// # Traits
//
// A backend describes its abilities in driver.Traits. They never change, and the tests check each
// of them. For example, a Punctual backend returns by the deadline of a request even if the store
// has stopped.
//
// Broken by: nothing.
//
// # History
//
// Exclusion, Counting and Fencing also hold while several processes acquire, renew, give up and
// crash at random. A guard then accepts no write out of order, and never refuses the real holder.
//
// Broken by: anything that breaks Exclusion or Fencing.
package drivertest

import (
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Harness tells the suite how to set up and control the store under test.
type Harness struct {
	// New prepares a store for t. The store may be shared with concurrent tests, because no two
	// checks use the same keys. New must use t.Cleanup to stop anything that it starts. If Wrap is
	// nil, New is called concurrently.
	New func(t *testing.T) Store

	// Wrap runs one check. For an in-process store, set it to synctest.Test to use a virtual clock.
	// If Wrap is nil, the checks run concurrently on the real clock, and a check starts only while
	// fewer than four others are active.
	Wrap func(t *testing.T, check func(*testing.T))

	// TTL is used for the claims that the suite lets expire, so it determines how long the suite
	// takes. It must not be below the backend's MinTTL. Default 250ms.
	TTL time.Duration

	// Prompt is the longest delay allowed for something that should happen immediately, such as
	// granting a free key to a waiter, or removing an expired claim. It can be generous, but must
	// be well below a minute. Default 15s, or 5s with Wrap.
	Prompt time.Duration

	// Skip maps the guarantees that the store can't give to the reason. The backend's documentation
	// must list the same exceptions.
	Skip map[string]string

	// Seed seeds the clients' random operations in the History subtest, which logs it. Default: a
	// new seed for each check.
	Seed uint64
}

// A Store is the store under test, as one check uses it.
type Store struct {
	// Connect returns a backend on the store. Each backend simulates a separate process, and should
	// share as little as possible with the others. The suite closes the backends.
	Connect func() driver.Backend

	// Sleep advances the time of both the test and the store by d. Default time.Sleep.
	Sleep func(d time.Duration)

	// Stall makes the store delay the requests of b for d, and then execute them, as after a pause of
	// the server or on a slow network. Stall itself returns immediately. If it is nil, the checks
	// that need it are skipped.
	Stall func(b driver.Backend, d time.Duration)

	// Crash kills the store without a clean shutdown, and restarts it. If it is nil, only client
	// crashes are tested.
	Crash func()

	// Forget makes the store lose all that it has of key, as in a failover to a replica that is behind.
	// Set it if the backend's waiters then hold back, as those of package record do.
	Forget func(key string)
}

// Run tests the backend of h, one subtest per guarantee.
func Run(t *testing.T, h Harness) {
	if h.TTL == 0 {
		h.TTL = 250 * time.Millisecond
	}
	if h.Prompt == 0 {
		h.Prompt = 15 * time.Second
		if h.Wrap != nil {
			h.Prompt = 5 * time.Second
		}
	}
	for name := range h.Skip {
		if !known(name) {
			t.Errorf("the harness skips %q: there is no such guarantee", name)
		}
	}
	var running sync.WaitGroup
	defer running.Wait()
	admission := newAdmission()
	for _, g := range guarantees() {
		if h.Wrap != nil {
			t.Run(g.name, func(t *testing.T) { g.run(t, h, admission) })
			continue
		}
		// t.Parallel would limit concurrency to the number of processors, although the checks spend
		// most of their time sleeping.
		running.Go(func() {
			t.Run(g.name, func(t *testing.T) { g.run(t, h, admission) })
		})
	}
}

// Guarantees returns the names of the subtests of [Run].
func Guarantees() []string {
	var names []string
	for _, g := range guarantees() {
		names = append(names, g.name)
	}
	return names
}

// A guarantee is a property that users may rely on, with the checks that test it.
type guarantee struct {
	name   string
	checks []check
}

// A check tests one aspect of a guarantee, on its own keys.
type check struct {
	name string
	run  func(*stage)
}

func guarantees() []guarantee {
	return []guarantee{
		{"Exclusion", exclusion()},
		{"Ownership", ownership()},
		{"Idempotence", idempotence()},
		{"Expiry", expiry()},
		{"Renewal", renewal()},
		{"Keep", keep()},
		{"ReaderWriter", readerWriter()},
		{"Counting", counting()},
		{"Downgrade", downgrade()},
		{"Fairness", fairness()},
		{"Wakeup", wakeup()},
		{"Withdrawal", withdrawal()},
		{"LateRequest", lateRequest()},
		{"Fencing", fencing()},
		{"Floors", floors()},
		{"Blocks", blocks()},
		{"AnyKey", anyKey()},
		{"Listing", listing()},
		{"Revocation", revocation()},
		{"Durability", durability()},
		{"Validation", validation()},
		{"Traits", traits()},
		{"History", histories()},
	}
}

func known(name string) bool {
	for _, g := range guarantees() {
		if g.name == name {
			return true
		}
	}
	return false
}

// run runs the checks of g. On the real clock, admission limits how many run concurrently.
func (g guarantee) run(t *testing.T, h Harness, admission *admission) {
	if why, ok := h.Skip[g.name]; ok {
		t.Skip(why)
	}
	var running sync.WaitGroup
	defer running.Wait()
	for _, c := range g.checks {
		play := func(t *testing.T) { c.run(newStage(t, h, admission)) }
		if h.Wrap != nil {
			t.Run(c.name, func(t *testing.T) { h.Wrap(t, play) })
			continue
		}
		end := admission.begin()
		running.Go(func() {
			defer end()
			t.Run(c.name, play)
		})
		if g.name == "Durability" { // run these checks sequentially, because they may share the server that they crash
			running.Wait()
		}
	}
}
