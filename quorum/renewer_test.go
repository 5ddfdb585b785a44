package quorum_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
)

// A fakeRenewer records what a backend asks of it.
type fakeRenewer struct {
	hurried  int
	watchers []driver.CloseWatcher
}

func (r *fakeRenewer) RenewNow([]string)              { r.hurried++ }
func (r *fakeRenewer) Register(w driver.CloseWatcher) { r.watchers = append(r.watchers, w) }

// A slowWatcher takes this long when its client closes.
type slowWatcher time.Duration

func (w *slowWatcher) RenewerClosed(driver.Renewer) { time.Sleep(time.Duration(*w)) }

func TestAClosingClientWaitsForAMajorityOfTheNodes(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name  string
		nodes []time.Duration
		want  time.Duration
	}{
		{"all respond", []time.Duration{1 * ms, 2 * ms, 30 * ms}, 30 * ms},
		{"one is frozen", []time.Duration{1 * ms, 2 * ms, time.Second}, 52 * ms},
		{"all are far away", []time.Duration{100 * ms, 200 * ms, 300 * ms}, 300 * ms},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var nodes []quorum.Node
				for i, delay := range test.nodes {
					store := memory.New(nil)
					acquire := func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
						c.Renewer.Register(new(slowWatcher(delay)))
						return store.Acquire(ctx, c)
					}
					nodes = append(nodes, quorum.Node{Name: fmt.Sprint(i), Backend: &backendtest.Faulty{Backend: store, OnAcquire: acquire}})
				}
				b, err := quorum.New(nodes, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer b.Close()
				client := new(fakeRenewer)
				c := driver.Claim{Key: "k", ID: driver.NewIdentity("p").Next(), Weight: 1, Capacity: 1, TTL: ttl, Renewer: client}
				if _, err := b.Acquire(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()

				began := time.Now()
				for _, w := range client.watchers {
					w.RenewerClosed(client)
				}
				if got := time.Since(began); got != test.want {
					t.Errorf("the close took %v, want %v", got, test.want)
				}
				time.Sleep(time.Second) // until the frozen node has given up
			})
		})
	}
}

// A program may create a client for each request, and never close it.
func TestTheBackendKeepsNoClientWithoutAClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodes []quorum.Node
		for i := range 3 {
			nodes = append(nodes, quorum.Node{Name: fmt.Sprint(i), Backend: memory.New(nil)})
		}
		b, err := quorum.New(nodes, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()

		use := func(client *fakeRenewer) weak.Pointer[fakeRenewer] {
			c := driver.Claim{Key: "k", ID: driver.NewIdentity("p").Next(), Weight: 1, Capacity: 1, TTL: ttl, Renewer: client}
			if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			if err := b.Release(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return weak.Make(client)
		}
		first := use(new(fakeRenewer))
		time.Sleep(time.Hour)
		use(new(fakeRenewer))

		runtime.GC()
		if first.Value() != nil {
			t.Error("the backend still refers to the first client")
		}
	})
}

// A handle can pass to another client of the same backend. A node that has lost the claim must tell that
// client, and not the one that acquired it.
func TestTheNodesLearnWhoRenewsAClaimNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		renewers := make([]driver.Renewer, 3)
		var nodes []quorum.Node
		for i := range renewers {
			store := memory.New(nil)
			renew := func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
				renewers[i] = c.Renewer
				return store.Renew(ctx, c)
			}
			nodes = append(nodes, quorum.Node{Name: fmt.Sprint(i), Backend: &backendtest.Faulty{Backend: store, OnRenew: renew}})
		}
		b, err := quorum.New(nodes, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()

		first, second := new(fakeRenewer), new(fakeRenewer)
		c := driver.Claim{Key: "k", ID: driver.NewIdentity("p").Next(), Weight: 1, Capacity: 1, TTL: ttl, Renewer: first}
		if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.Renewer = second
		if _, err := b.Renew(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, r := range renewers {
			r.RenewNow([]string{"k"})
		}
		if first.hurried != 0 || second.hurried != len(nodes) {
			t.Errorf("the nodes told the first client %d times and the second %d, want 0 and %d", first.hurried, second.hurried, len(nodes))
		}
	})
}
