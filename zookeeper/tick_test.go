package zookeeper

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The client is configured with a tick of 100 ms, and the server's tick is 3 s.
func TestTheServersTickOverridesAShorterConfiguredOne(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string][]string{
		"conf tells it":                 {"tickTime=3000"},
		"the shortest session tells it": {"tickTime=3000", "minSessionTimeout=-1", "4lw.commands.whitelist=srvr"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, testserver.StartZooKeeper(t, 1, append(settings, "maxSessionTimeout=30000")...)[0].Addr)
			r.cycle(r.claim("k", 1))
			connected := time.Now()
			const tick = 3 * time.Second
			if got := r.tick(); got < tick {
				t.Errorf("at the first grant: got %v, want %v or more", got, tick)
			}
			polltest.Until(t, "the tick is known", func() bool { return r.tick() == tick })
			time.Sleep(time.Until(connected.Add(tick - time.Second))) // the leader knows of a new connection immediately, so let this one age
			r.cycle(r.claim("k", 1))
			if got, most := r.limitToSession(driver.Grant{TTL: time.Hour}, time.Now().Add(time.Second)).TTL, r.dialer.sessionTimeout()-tick; got > most {
				t.Errorf("got a TTL of %v, want %v at most", got, most)
			}
		})
	}
}
