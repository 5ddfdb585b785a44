package quorum_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// pawl run signals its command for each notice that differs from the last.
func TestARenewalReportsEachReleaseRequestAsOneNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i, s := range c.servers {
			s.jitter(time.Duration(i) * time.Millisecond) // so that the copies of a request get different times
		}
		p := c.process(t, nil)
		held, err := p.try(p.mutex("k"))
		if err != nil {
			t.Fatal(err)
		}
		notices := map[driver.Notice]bool{}
		for requests := 1; requests <= 3; requests++ {
			if err := c.process(t, nil).Revoke(t.Context(), "k", held.ID, driver.Notice{By: "admin"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
			for _, silent := range c.servers { // so that each renewal hears from other nodes
				silent.set(dead)
				if held.Grant, err = p.Renew(t.Context(), held); err != nil || held.Grant.Notice == nil {
					t.Fatalf("got %+v and %v, want a notice", held.Grant, err)
				}
				time.Sleep(10 * time.Millisecond)
				silent.set(alive)
				notices[*held.Grant.Notice] = true
			}
			if len(notices) != requests {
				t.Fatalf("after %d requests: got the notices %v, want one for each", requests, notices)
			}
		}
	})
}
