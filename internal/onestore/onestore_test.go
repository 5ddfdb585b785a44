package onestore

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

const trip = 10 * time.Millisecond

// A world has a letter for each host: its store, - if it is dead, ~ if it is frozen, or ? if it has
// no majority. A capital is a slow host. A ! does not know the first mark of another host.
// A # is a store of its own that loses its first request. A = grants nothing.
type world struct {
	*Check
	t     *testing.T
	hosts atomic.Value
	asked atomic.Int32
}

func play(t *testing.T, hosts string, test func(*world)) {
	t.Run(hosts, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t}
			w.hosts.Store(hosts)
			var missed atomic.Bool
			w.Check = New(Hosts[string]{Names: []string{"h0", "h1", "h2"}[:len(hosts)], Kind: "cluster", Reach: w.reach,
				Same: func(_ context.Context, a, b string) (bool, error) {
					if time.Sleep(trip); strings.Contains(a+b, "?") || strings.Contains(a+b, "#") && !missed.Swap(true) {
						return false, errors.New("no leader")
					}
					return strings.EqualFold(a, b) || strings.Contains(a+b, "!") && missed.Swap(true), nil
				}})
			test(w)
			w.Close()
			time.Sleep(time.Minute)
		})
	})
}

func (w *world) reach(ctx context.Context, h Host) (string, error) {
	w.asked.Add(1)
	host := w.hosts.Load().(string)[h.Index : h.Index+1]
	switch host {
	case "-":
		return "", errors.New("refused")
	case "=":
		return "", ErrGrantsNothing
	case "~":
		<-ctx.Done()
		return "", ctx.Err()
	case "?":
		return host, nil // before all others
	case "B":
		time.Sleep(time.Second)
	}
	time.Sleep(trip)
	return host, nil
}

func (w *world) pass(refused bool, after time.Duration) {
	w.t.Helper()
	began := time.Now()
	if err := w.Pass(w.t.Context()); errors.Is(err, driver.ErrUnsupported) != refused || time.Since(began) != after {
		w.t.Errorf("got %v after %v, want a refusal (%v) after %v", err, time.Since(began), refused, after)
	}
}

func (w *world) become(hosts string) {
	time.Sleep(roundTime + pause)
	w.hosts.Store(hosts)
}

func TestARefusalEndsWhenTheSecondStoreGrantsNothing(t *testing.T) {
	play(t, "ab", func(w *world) {
		w.pass(true, 3*trip)
		w.become("a-")
		w.pass(true, trip)
		w.become("a=")
		w.pass(false, trip)
		w.become("ab")
		w.pass(true, 3*trip)
	})
	play(t, "abb", func(w *world) {
		w.pass(true, 3*trip)
		w.become("a=-")
		w.pass(true, trip)
	})
}

func TestOnlyTwoStoresAreRefused(t *testing.T) {
	for hosts, after := range map[string]time.Duration{"a": 0, "aa-": 2 * trip, "a?": 3 * trip, "?aa": 3 * trip, "a!": 3 * trip, "--": 0, "~~": longestWait} {
		play(t, hosts, func(w *world) { w.pass(false, after) })
	}
	for hosts, after := range map[string]time.Duration{"ab": 3 * trip, "aab": 3 * trip, "a#": 4 * trip, "?ab": 4 * trip, "-ab": 3 * trip, "~ab": grace + 2*trip} {
		play(t, hosts, func(w *world) { w.pass(true, after) })
	}
	play(t, "aaa", func(w *world) {
		w.pass(false, 2*trip)
		w.become("aaa")
		if w.pass(false, 0); w.asked.Load() != 3 {
			w.t.Errorf("got %d connections, want 3", w.asked.Load())
		}
	})
	play(t, "aa~", func(w *world) {
		w.pass(false, grace+2*trip)
		w.pass(false, 0)
		w.become("aa~")
		w.pass(false, trip)
	})
	play(t, "aB", func(w *world) {
		w.pass(false, grace+2*trip)
		time.Sleep(time.Second)
		w.pass(true, 0)
	})
	play(t, "aa-", func(w *world) {
		w.pass(false, 2*trip)
		w.become("aab")
		w.pass(true, 3*trip)
		w.become("aa-")
		w.pass(true, trip)
		w.become("aaa")
		w.pass(false, 2*trip)
	})
	play(t, "a~", func(w *world) {
		ctx, cancel := context.WithTimeout(w.t.Context(), grace)
		defer cancel()
		began := time.Now()
		if err := w.Pass(ctx); err != nil || time.Since(began) != grace/2 {
			w.t.Errorf("got %v after %v, want nil after half of the caller's time", err, time.Since(began))
		}
	})
}
