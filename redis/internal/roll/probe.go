package roll

import (
	"context"
	"errors"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/pawlock/pawl/redis/internal/overdue"
)

// A heartbeat without a response has two possible causes, which need opposite cures:
//   - The server has stalled. New connections would prolong that, so the heartbeat must stay pending.
//   - The server's host is gone. If it returns empty, the client must find it within the grace. TCP
//     retransmits too rarely for that, so the client must dial afresh twice a second.
//
// The client therefore probes: it opens a connection of its own. It starts the next probe only if the
// earlier ones are stuck before their TCP handshake, and a stalled server's kernel completes that.

const (
	probeTimeout = 4 * time.Second        // below the libraries' read timeouts, after which they would dial again
	probeLead    = 100 * time.Millisecond // how much sooner than the pending request a probe must have its response
	stalledRest  = 10 * time.Second       // between two probes at a server that accepts connections, but does not respond
)

// ask sends one request of g. If g is patient, it waits for a stalled server but not for a dead connection.
func ask[T any](ctx context.Context, r *Client, g *registration, send func(context.Context) (T, error)) (answer T, err error) {
	if !g.patient {
		return send(ctx)
	}
	s := g.session
	r.mu.Lock()
	poolIsSuspect := errors.Is(s.failure, errAbandoned)
	r.mu.Unlock()

	request, cancel := context.WithTimeout(overdue.ForBeat(ctx, poolIsSuspect), heartbeatTimeout)
	defer cancel()
	type result struct {
		answer T
		err    error
	}
	done := make(chan result, 1)
	go func() {
		answer, err := send(request)
		done <- result{answer, err}
	}()

	began := time.Now()
	tick := time.NewTicker(HeartbeatEvery)
	defer tick.Stop()
	reachable := make(chan struct{}, 1)
	for {
		select {
		case got := <-done:
			if got.err == nil && time.Since(began) < HeartbeatEvery { // otherwise each slow heartbeat would cost a connection
				s.probes.reset()
			}
			return got.answer, got.err
		case <-ctx.Done():
			return answer, context.Cause(ctx)
		case <-reachable:
			return answer, errAbandoned
		case <-tick.C:
			r.store.ReloadSlots() // a replica may have taken over
			s.probes.probe(request, r.store, s.slot, reachable)
		}
	}
}

// A prober finds out whether a new connection to a roll's server would get a response. Its zero value
// is ready to use.
type prober struct {
	mu        sync.Mutex
	home      string    // guarded by mu: where the last probe went
	restUntil time.Time // guarded by mu: no probe goes there before this
}

// reset allows the next probe at once.
func (k *prober) reset() { k.rest(0) }

func (k *prober) rest(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.restUntil = time.Now().Add(d)
}

// probe opens a connection to the server of slot, unless that server seems to be stalled. It signals
// reachable if that connection works, and ctx is still not done a moment later.
func (k *prober) probe(ctx context.Context, store Store, slot uint16, reachable chan<- struct{}) {
	home, err := store.Home(ctx, Place{Slot: slot})
	if err != nil {
		return
	}
	k.mu.Lock()
	rests := home == k.home && time.Now().Before(k.restUntil)
	if !rests {
		k.home, k.restUntil = home, time.Now().Add(stalledRest)
	}
	k.mu.Unlock()
	if rests {
		return
	}

	// The trace reaches any dialer that is built on package net. With another, every server seems stalled.
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(_, _ string) { k.reset() },
		ConnectDone: func(_, _ string, err error) {
			if err == nil {
				k.rest(stalledRest)
			}
		},
	})
	go func() {
		limited, cancel := context.WithTimeout(traced, probeTimeout)
		defer cancel()
		if !store.Probe(limited, slot, home) {
			return
		}
		k.rest(2 * HeartbeatEvery) // CLIENT PAUSE lets probes pass, but no heartbeats
		select {
		case <-ctx.Done(): // a server that has recovered from a stall responds to both
		case <-time.After(probeLead):
			select {
			case reachable <- struct{}{}:
			default:
			}
		}
	}()
}
