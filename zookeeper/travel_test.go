package zookeeper

import (
	"errors"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// ringTimer fires the local expiry timer that r has for the node of c, as if its TTL had passed.
func (r *rig) ringTimer(c driver.Claim) {
	r.mu.Lock()
	o := r.own[c.Grant.Ref]
	o.expires = time.Now()
	r.mu.Unlock()
	r.expireIfDue(o)
}

// The holder is a third process, whose requests go through r and other, as through two pawl serve
// instances.
func TestAClaimMovesSafelyBetweenProcesses(t *testing.T) {
	runCases(t, map[string]func(t *testing.T, r, other *rig, key string){
		"Close comes before the answer to a move": func(t *testing.T, r, other *rig, key string) {
			c := other.take(other.claim(key, 1))
			r.after("multi-key", func() { r.Close() })
			r.renews(c)
			other.renews(c)
		},
		"Close comes after a move without an answer": func(t *testing.T, r, other *rig, key string) {
			c := other.claim(key, 1)
			c.TTL = 2 * time.Minute // if the test fails, Close looks for the node for so long
			c = other.take(c)
			r.instead("multi-key", func(move request) (reply, error) {
				move.do()
				r.instead("check-root", func(request) (reply, error) {
					<-r.stop
					return reply{}, zk.ErrNoServer
				})
				return reply{}, zk.ErrConnectionClosed
			})
			r.fails(r.Renew, c, nil)
			go r.Close()
			polltest.Until(t, "the backend has found the node, or ends its session", func() bool {
				r.mu.Lock()
				defer r.mu.Unlock()
				if r.ending {
					t.Error("the session ends with a holder in it")
				}
				return r.ending || len(r.own) > 0
			})
			other.renews(c)
		},
		"nothing moves into a closed backend": func(t *testing.T, r, other *rig, key string) {
			r.take(r.claim(key+" keeps the session", 1))
			r.Close()
			r.fails(r.Renew, other.take(other.claim(key, 1)), driver.ErrClosed)
		},
		"a session that is being closed grants nothing": func(t *testing.T, r, other *rig, key string) {
			r.after("create-claim", func() {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.ending = true
			})
			r.fails(r.Acquire, r.claim(key, 1), nil)
		},
		"the timer of its first node is no loss": func(t *testing.T, r, other *rig, key string) {
			c := r.claim(key, 1)
			first := r.take(c)
			other.renews(first)
			r.ringTimer(first)
			if again := r.take(c); again.Grant.Token != first.Grant.Token {
				t.Errorf("got the token %d, want %d again", again.Grant.Token, first.Grant.Token)
			}
		},
		"a claim that has run out is not granted again": func(t *testing.T, r, other *rig, key string) {
			c := r.claim(key, 1)
			r.ringTimer(r.take(c))
			other.cycle(other.claim(key, 1))
			r.fails(r.Acquire, c, driver.ErrLost)
		},
		"a copy that has read before the grant leaves its token": func(t *testing.T, r, other *rig, key string) {
			c := r.claim(key, 1)
			first := r.take(c)
			r.restartExpiry(first.Grant.Ref, r.liveNode(first.Grant.Ref), waiterData(c), nil) // the last step of touchWaiter, with data from before the grant
			if again := r.take(c); again.Grant.Token != first.Grant.Token {
				t.Errorf("got the token %d, want %d again", again.Grant.Token, first.Grant.Token)
			}
		},
		"a release that has deleted the node is not refused": func(t *testing.T, r, other *rig, key string) {
			c := other.take(other.claim(key, 1))
			r.after("delete-claim", func() {
				r.instead("check-root", func(request) (reply, error) { return reply{}, zk.ErrNoServer })
			})
			if err := r.Release(t.Context(), c); errors.Is(err, driver.ErrRefused) {
				t.Errorf("got %v, want no refusal", err)
			}
		},
	})
}
