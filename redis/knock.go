package redis

import (
	"context"
	"errors"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/overdue"
	"github.com/pawlock/pawl/redis/internal/roll"
)

// A beat without a response has two possible causes, which need opposite cures:
//   - The server has stalled. New connections would prolong that, so the beat must stay pending.
//   - The server's host is gone. If it returns empty, the client must find it within the grace. TCP
//     retransmits too rarely for that, so the client must dial afresh twice a second.
//
// The client therefore knocks: it opens a connection of its own. It starts the next knock only if the
// earlier ones are stuck before their TCP handshake, and a stalled server's kernel completes that.

// errAbandoned means that the client has stopped waiting for a beat or greeting.
var errAbandoned = errors.New("the request got no response")

const (
	knockTimeout = 4 * time.Second        // below the libraries' read timeouts, after which they would dial again
	knockLead    = 100 * time.Millisecond // how much sooner than the pending request a knock must have its response
	stalledRest  = 10 * time.Second       // between two knocks at a server that accepts connections, but does not respond
)

// patientAsker returns an asker for the beats of s, which waits for a stalled server but not for a dead
// connection. It is called during a turn of s.
func (a *attendance) patientAsker(s *seat) asker {
	a.mu.Lock()
	poolIsSuspect := errors.Is(s.failure, errAbandoned)
	a.mu.Unlock()

	return func(ctx context.Context, sc *script, k keys, args ...any) (any, error) {
		request, cancel := context.WithTimeout(overdue.ForBeat(ctx, poolIsSuspect), beatTimeout)
		defer cancel()
		type result struct {
			answer any
			err    error
		}
		done := make(chan result, 1)
		go func() {
			answer, err := a.askNow(request, sc, k, args...)
			done <- result{answer, err}
		}()

		tick := time.NewTicker(roll.Beat)
		defer tick.Stop()
		reachable := make(chan struct{}, 1)
		for {
			select {
			case r := <-done:
				if r.err == nil {
					s.knocks.reset()
				}
				return r.answer, r.err
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			case <-reachable:
				return nil, errAbandoned
			case <-tick.C:
				a.b.node.ReloadSlots() // a replica may have taken over
				s.knocks.knock(request, a.b.node, a.b.channel("knock", keys{line: s.keys.master}), reachable)
			}
		}
	}
}

// A knocker finds out whether a new connection to a roll's server would get a response. Its zero value
// is ready to use.
type knocker struct {
	mu        sync.Mutex
	home      string    // guarded by mu: where the last knock went
	restUntil time.Time // guarded by mu: no knock goes there before this
}

// reset allows the next knock at once.
func (k *knocker) reset() { k.rest(0) }

func (k *knocker) rest(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.restUntil = time.Now().Add(d)
}

// knock opens a connection to the server of channel, unless that server seems to be stalled. It signals
// reachable if that connection works, and ctx is still not done a moment later.
func (k *knocker) knock(ctx context.Context, node Node, channel string, reachable chan<- struct{}) {
	home, err := node.Home(ctx, channel)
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
		if !responds(traced, node, home, channel) {
			return
		}
		k.rest(2 * roll.Beat) // CLIENT PAUSE lets knocks pass, but no beats
		select {
		case <-ctx.Done(): // a server that has recovered from a stall responds to both
		case <-time.After(knockLead):
			select {
			case reachable <- struct{}{}:
			default:
			}
		}
	}()
}

// responds reports whether the server has sent anything on a new connection.
func responds(ctx context.Context, node Node, home, channel string) bool {
	ctx, cancel := context.WithTimeout(ctx, knockTimeout)
	defer cancel()
	s, err := node.Subscribe(ctx, home, channel)
	if err == nil {
		defer s.Close()
		defer context.AfterFunc(ctx, func() { s.Close() })()
		_, err = s.Receive(ctx)
	}
	return err == nil || failure.Code(err) != ""
}
