package goredis_test

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// redlock is a group of Redis servers on which tests create quorums.
type redlock struct{ servers []*testserver.Redis }

func startRedlock(t testing.TB, n int) *redlock {
	t.Helper()
	r := &redlock{servers: make([]*testserver.Redis, n)}
	for i := range r.servers {
		r.servers[i] = testserver.StartRedis(t, testserver.RedisOptions{})
	}
	return r
}

func (r *redlock) addrs() []string {
	var addrs []string
	for _, s := range r.servers {
		addrs = append(addrs, s.Addr)
	}
	return addrs
}

// nodesAt returns quorum nodes for the servers at addrs, and closes them when the test ends.
func nodesAt(t testing.TB, addrs []string) []quorum.Node { return nodesWith(t, addrs, nil) }

func nodesWith(t testing.TB, addrs []string, o *redis.Options) []quorum.Node {
	var nodes []quorum.Node
	for i, addr := range addrs {
		rdb := goredis.NewClient(&goredis.Options{Addr: addr, ContextTimeoutEnabled: true})
		b, err := redis.New(adapter.NewNode(rdb), o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			b.Close()
			rdb.Close()
		})
		nodes = append(nodes, quorum.Node{Name: fmt.Sprintf("n%d", i), Backend: b})
	}
	return nodes
}

func quorumOf(t testing.TB, nodes []quorum.Node, o *quorum.Options) *quorum.Backend {
	t.Helper()
	if o == nil {
		o = &quorum.Options{Timeout: patience}
	}
	b, err := quorum.New(nodes, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// The suite runs with all servers up, and with two of five dead, either from the start or since the
// quorum was created. A quorum gives up on a node after a third of the TTL, so with a short TTL on the
// real clock the result would depend on the machine's speed. The guarantees that need a short TTL
// therefore run the same scripts in virtual time, and the others run on real servers.
func TestConformanceOfAQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	t.Parallel()
	testserver.Needs(t, testserver.NoRaceDetector)
	timed, untimed := make(map[string]string), make(map[string]string)
	for _, g := range drivertest.Guarantees() {
		switch g {
		case "Ownership", "Idempotence", "Expiry", "Renewal", "Keep", "Wakeup", "Withdrawal", "Fencing", "Listing", "Validation", "History":
			timed[g] = "runs in virtual time"
		default:
			untimed[g] = "runs on real servers"
		}
	}
	for _, test := range []struct {
		name  string
		dead  int
		later bool
	}{{"AllUp", 0, false}, {"TwoDead", 2, false}, {"TwoDieLater", 2, true}} {
		store := func(t *testing.T, nodes []quorum.Node, o *quorum.Options, kill func()) drivertest.Store {
			if !test.later {
				kill()
			}
			return drivertest.Store{Connect: func() driver.Backend {
				defer kill()
				return quorumOf(t, nodes, o)
			}}
		}
		t.Run(test.name+"/real", func(t *testing.T) {
			r := startRedlock(t, 5)
			nodes, kill := nodesAt(t, r.addrs()), sync.OnceFunc(func() {
				for _, s := range r.servers[:test.dead] {
					s.Kill()
				}
			})
			drivertest.Run(t, drivertest.Harness{TTL: 15 * time.Second, Skip: timed, New: func(t *testing.T) drivertest.Store {
				return store(t, nodes, &quorum.Options{Timeout: 10 * time.Second, MaxTTL: time.Hour}, kill)
			}})
		})
		if test.later {
			continue // no connection is open yet when the nodes die, so in virtual time this case equals TwoDead
		}
		t.Run(test.name+"/virtual", func(t *testing.T) {
			drivertest.Run(t, drivertest.Harness{TTL: 3 * time.Second, Skip: untimed, Wrap: synctest.Test, New: func(t *testing.T) drivertest.Store {
				nodes, kill := virtualNodes(t, 5, test.dead)
				return store(t, nodes, &quorum.Options{Timeout: time.Second, MaxTTL: 90 * time.Second}, kill)
			}})
		})
	}
}

// virtualNodes returns n miniredis nodes for a synctest bubble. After a call of kill, the nodes with
// an index below mortal refuse connections.
func virtualNodes(t *testing.T, n, mortal int) (nodes []quorum.Node, kill func()) {
	var killed atomic.Bool
	t.Cleanup(func() { time.Sleep(time.Minute) }) // go-redis keeps dialling for a while
	for i := range n {
		m := newMiniredis(t)
		b := adapter.New(dialMiniredis(t, func() (net.Conn, error) {
			if i < mortal && killed.Load() {
				return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			}
			return m.Dial()
		}))
		t.Cleanup(func() { b.Close() })
		nodes = append(nodes, quorum.Node{Name: fmt.Sprint("n", i), Backend: b})
	}
	return nodes, func() { killed.Store(true) }
}

func TestAQuorumPassesTheSharedStoreTests(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	t.Parallel()
	addrs := startRedlock(t, 3).addrs()
	connect := func(t *testing.T, addrs []string) driver.Backend {
		return quorumOf(t, probed(t, addrs), &quorum.Options{Timeout: time.Minute})
	}
	storetest.Run(t, func() driver.Backend { return connect(t, addrs) })
	// A node gets a third of the TTL to respond, which must be longer than a pause of the test process.
	storetest.RunWire(t, storetest.Server{Addrs: addrs, Connect: connect, TTL: 18 * time.Second})
}
