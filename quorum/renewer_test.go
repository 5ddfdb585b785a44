package quorum_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
)

type namedRenewer struct {
	driver.Renewer
	name string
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

		c := driver.Claim{Key: "k", ID: driver.NewIdentity("p").Next(), Weight: 1, Capacity: 1, TTL: ttl, Renewer: namedRenewer{name: "first"}}
		if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.Renewer = namedRenewer{name: "second"}
		if _, err := b.Renew(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for i, got := range renewers {
			if got != c.Renewer {
				t.Errorf("node %d: got the renewer %v, want %v", i, got, c.Renewer)
			}
		}
	})
}
