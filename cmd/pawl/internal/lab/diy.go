//go:build unix

package lab

import (
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// A diy is a do-it-yourself client. Like many programs, it locks with plain Redis commands, and does
// not track when its lock expires.
type diy struct {
	s        *stage
	name     string
	rdb      *goredis.Client
	believes bool
	trouble  Trouble
}

// diy adds a do-it-yourself client that locks on r.
func (r *server) diy(name string) *diy {
	c := &diy{s: r.s, name: name, rdb: r.s.connect(r.addr)}
	r.s.join(c)
	return c
}

// stand implements lane.
func (c *diy) stand() ActorState {
	return ActorState{Name: c.name, Role: Client, Believes: c.believes, Trouble: c.trouble}
}

// lock takes the lock with SET NX PX, as the Redis manual recommends.
func (c *diy) lock(ttl time.Duration) {
	ok, err := c.rdb.SetNX(c.s.ctx, key, c.name, ttl).Result()
	c.s.must(c.name+" takes the lock", err)
	if !ok {
		c.s.record(c.name, Held, "sends SET %s %s NX PX %d: rejected, another client has the lock", key, c.name, ttl.Milliseconds())
		return
	}
	c.believes = true
	c.s.record(c.name, Granted, "sends SET %s %s NX PX %d: OK, it has the lock", key, c.name, ttl.Milliseconds())
}

// unlock deletes the lock without checking who holds it.
func (c *diy) unlock() {
	c.s.must(c.name+" deletes the lock", c.rdb.Del(c.s.ctx, key).Err())
	c.believes = false
	c.s.record(c.name, Released, "is done, and sends DEL %s", key)
}

// lockMost tries to lock a majority of three servers, as Redlock does. Pass only the nodes that the
// client can reach.
func (c *diy) lockMost(nodes ...*server) {
	var got []string
	for _, n := range nodes {
		ok, err := n.rdb.SetNX(c.s.ctx, key, c.name, long).Result()
		c.s.must(c.name+" takes the lock on "+n.name, err)
		if ok {
			got = append(got, n.name)
		}
	}
	if len(got) < 2 {
		c.s.record(c.name, Held, "sends SET %s %s NX PX %d to all reachable servers: OK from %d, which is not a majority", key, c.name, long.Milliseconds(), len(got))
		return
	}
	c.believes = true
	c.s.record(c.name, Granted, "sends SET %s %s NX PX %d to all reachable servers: OK from %s, a majority of the three", key, c.name, long.Milliseconds(), strings.Join(got, " and "))
}
