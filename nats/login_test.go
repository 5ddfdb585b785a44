package nats

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A flakyCluster is a fakeCluster whose first server can be taken down.
type flakyCluster struct {
	fakeCluster
	down atomic.Bool
}

const flakyServer = "127.0.0.1:1"

func (c *flakyCluster) Dial(network, address string) (net.Conn, error) {
	if c.down.Load() && address == flakyServer {
		return nil, errors.New("connection refused")
	}
	return c.fakeCluster.Dial(network, address)
}

// No case may reconnect, because the client would put a timer of the virtual clock into its global pool.
func TestRequestsWaitOnlyWhileTheConnectionIsLost(t *testing.T) {
	for name, test := range map[string]struct {
		event        func(*testing.T, *store)
		disconnected bool
	}{
		"nothing happens":          {func(*testing.T, *store) {}, true},
		"the connection is closed": {func(_ *testing.T, s *store) { s.nc.Close() }, false},
		"a probe is closed": {func(t *testing.T, s *store) {
			probe, err := s.failover.prober.connect("nats://127.0.0.1:2")
			if err != nil {
				t.Fatal(err)
			}
			probe.Close()
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := new(flakyCluster)
				s := connectTo(t, c)
				c.down.Store(true)
				if err := s.nc.ForceReconnect(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()

				test.event(t, s)
				time.Sleep(time.Minute)
				if got := s.logins.disconnected.Load(); got != test.disconnected {
					t.Errorf("disconnected: got %v, want %v", got, test.disconnected)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := s.logins.await(ctx, s.nc); (err != nil) != test.disconnected {
					t.Errorf("await: got %v, want an error only while the connection is lost", err)
				}
			})
		})
	}
}

func TestClosingAProbeDoesNotDelayRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := connectTo(t, new(flakyCluster))
		probe, err := s.failover.prober.connect("nats://127.0.0.1:2")
		if err != nil {
			t.Fatal(err)
		}
		probe.Close()
		synctest.Wait()
		if s.logins.disconnected.Load() {
			t.Error("got a lost connection, want a working one")
		}
	})
}

func connectTo(t *testing.T, c *flakyCluster) *store {
	s, err := connect(func(more ...nats.Option) (*nats.Conn, error) {
		return nats.Connect("nats://"+flakyServer, append(more, nats.SetCustomDialer(c), nats.MaxReconnects(-1))...)
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.nc.Close)
	t.Cleanup(s.failover.cancel)
	return s
}
