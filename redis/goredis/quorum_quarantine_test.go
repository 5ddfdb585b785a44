package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis"
)

// Three of five nodes lose a lease at the same time. Without a quarantine, the key is granted again
// while its holder still relies on it.
func TestAMajorityThatForgotGrantsNothing(t *testing.T) {
	for _, guarded := range []bool{false, true} {
		t.Run(fmt.Sprintf("quarantine=%v", guarded), func(t *testing.T) {
			t.Parallel()
			r := startRedlock(t, 5)
			var o *redis.Options
			if guarded {
				o = &redis.Options{Quarantine: &roomy}
				for _, s := range r.servers {
					newGuarded(t, s.Addr, roomy)
				}
			}
			q := quorumOf(t, nodesWith(t, r.addrs(), o), nil)
			ids := driver.NewIdentity("t")
			claim := func() driver.Claim {
				return driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: roomy.MaxTTL}
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()

			held := claim()
			g, err := q.Acquire(ctx, held)
			if err != nil {
				t.Fatal(err)
			}
			held.Grant = g
			polltest.Until(t, "all nodes have the lease", func() bool {
				return !slices.ContainsFunc(r.servers, func(s *testserver.Redis) bool { return s.Do("EXISTS", keyOf("lock")) == int64(0) })
			})
			for _, s := range r.servers[1:4] {
				s.Do("FLUSHALL")
			}
			var next driver.Grant
			if guarded {
				polltest.Until(t, "three nodes in quarantine refuse", func() bool { // retry, because the outcome may be decided before all three have responded
					if _, err = q.Acquire(ctx, claim()); err == nil {
						t.Fatal("the key was granted again during the lease")
					}
					return errors.Is(err, driver.ErrRefused) && inQuarantine(err) == 3
				})
				for _, s := range r.servers[1:4] {
					age(s, roomy.MaxTTL+roomy.Slack)
				}
			}
			polltest.Until(t, "the key is granted again", func() bool {
				next, err = q.Acquire(ctx, claim())
				return err == nil
			})
			if next.Token <= g.Token {
				t.Errorf("token after %d: got %d, want more", g.Token, next.Token)
			}
			if _, err := q.Renew(ctx, held); !errors.Is(err, driver.ErrLost) {
				t.Errorf("Renew of what was forgotten: got %v, want ErrLost", err)
			}
		})
	}
}

// inQuarantine returns how many of the votes in err are refusals because of a quarantine.
func inQuarantine(err error) (n int) {
	var none *quorum.NoMajorityError
	if !errors.As(err, &none) {
		return 0
	}
	for _, v := range none.Votes {
		var q *redis.QuarantineError
		if errors.As(v.Err, &q) {
			n++
		}
	}
	return n
}
