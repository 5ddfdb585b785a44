//go:build unix

package redistest

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// Unhurried is a URL query with timeouts so long that they never end a wait for a frozen server.
const Unhurried = "?dial_timeout=1h&read_timeout=1h"

// Sentinels checks that locks work while any one of three sentinels is frozen, and that the error
// names the announced master if that master is down.
func Sentinels(t *testing.T, o storeurl.Opener) {
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Steady: true})
	url := "redis+sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name + Unhurried
	for _, frozen := range s.Sentinels {
		frozen.Stop()
		b := open(t, o, url)
		release(t, b, take(t, b, mutex("k")))
		frozen.Continue()
	}
	s.Servers[0].Kill()
	_, err := open(t, o, url).Acquire(patient(t), mutex("k"))
	if !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "Sentinel announces "+s.Servers[0].Addr) {
		t.Errorf("Acquire: got %v, want ErrRefused and the announced address", err)
	}
	storetest.Refused(t, open(t, o, "redis+sentinel://"+s.Addrs()[0]+"/other"+Unhurried), driver.ErrUnsupported, "SENTINEL MASTERS")
}
