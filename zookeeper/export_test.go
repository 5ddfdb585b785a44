package zookeeper

import (
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestMain(m *testing.M) { os.Exit(testserver.Run(m)) }

// SharedSession is the longest session timeout that the shared server accepts.
const SharedSession = time.Hour

// roots maps the name of each top-level test to its root path on the shared server.
var roots sync.Map

// SharedServer returns the address of the server that this package's tests share. It gives the test
// and all its subtests their own root path: see RootOf.
func SharedServer(t testing.TB) string {
	t.Helper()
	name, _, _ := strings.Cut(t.Name(), "/")
	if _, known := roots.LoadOrStore(name, "/"+testserver.Unique()); !known {
		t.Cleanup(func() { roots.Delete(name) })
	}
	return testserver.Shared(t, "ZooKeeper", func(t testing.TB) string {
		return testserver.StartZooKeeper(t, 1, "maxSessionTimeout=3600000", "enforceQuota=true")[0].Addr
	})
}

// RootOf returns the test's root path. For a test that does not use the shared server, that is the
// default, /pawl.
func RootOf(t testing.TB) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	if root, ok := roots.Load(name); ok {
		return root.(string)
	}
	return "/pawl"
}

// Dial is an Options.Dial that ignores the ZooKeeper client's one-second timeout, which a pause of the
// machine could exceed.
func Dial(_ context.Context, network, address string) (net.Conn, error) {
	return net.DialTimeout(network, address, time.Minute)
}

// DialFor is Dial until that fails after the end of t. A closed backend dials on while its claims
// last, and by then another test may have the port.
func DialFor(t testing.TB) func(context.Context, string, string) (net.Conn, error) {
	var gone atomic.Bool
	test := t.Context()
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if gone.Load() {
			return nil, net.ErrClosed
		}
		conn, err := Dial(ctx, network, address)
		if err != nil && test.Err() != nil {
			gone.Store(true)
		}
		return conn, err
	}
}
