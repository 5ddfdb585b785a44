package zookeeper_test

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// With each server setting, pawl either works correctly, or grants nothing and names the setting in
// its error.
func TestSettings(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name, settings, user string
		servers              int
		refusal              error
		names                string
		anonymous            string // the setting that the error names for a client without a user
	}{
		{name: "a login is enforced", settings: "enforce.auth.enabled=true enforce.auth.schemes=digest", user: "alice", anonymous: "enforce.auth.enabled"},
		{name: "only SASL", settings: "sessionRequireClientSASLAuth=true authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider", user: "alice", refusal: fs.ErrPermission, names: "sessionRequireClientSASLAuth"},
		{name: "tuned", settings: "skipACL=yes extendedTypesEnabled=true snapCount=200 preAllocSize=64 flushDelay=1 globalOutstandingLimit=10 " +
			"request_throttle_max_requests=100 request_stale_latency_check=true maxResponseCacheSize=0 largeRequestThreshold=100 " +
			"watchManagerName=org.apache.zookeeper.server.watch.WatchManagerOptimized"},
		{name: "local sessions", servers: 2, settings: "localSessionsEnabled=true localSessionsUpgradingEnabled=true enableEagerACLCheck=true"},
		{name: "sessions that stay local", servers: 2, settings: "localSessionsEnabled=true", refusal: driver.ErrUnsupported, names: "localSessionsUpgradingEnabled"},
	} {
		t.Run(row.name, func(t *testing.T) {
			settings := append(strings.Fields(row.settings), "syncLimit=600", "maxSessionTimeout=600000") // without this syncLimit, a pause of 2 s would cause an election
			addr := testserver.StartZooKeeper(t, max(row.servers, 1), settings...)[0].Addr
			if row.anonymous != "" {
				if err := with(t, addr, zookeeper.Options{}).lock("k"); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), row.anonymous) {
					t.Errorf("without a user: got %v, want ErrPermission with %q", err, row.anonymous)
				}
			}
			o := zookeeper.Options{User: row.user, Password: "secret"}
			err := with(t, addr, o).lock("k")
			if !errors.Is(err, row.refusal) || err != nil && !strings.Contains(err.Error(), row.names) {
				t.Fatalf("got %v, want %v with %q", err, row.refusal, row.names)
			}
			if err == nil {
				conforms(t, func(t *testing.T) driver.Backend { return with(t, addr, o).Backend })
			}
		})
	}
}

func TestAQuotaThatIsUsedUpIsNamed(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw, u := rawClient(t, addr), newUser(t, addr)
	held := u.take(u.mutex("k", long))
	for _, node := range [][2]string{{"", ""}, {"/zookeeper_limits", "count=-1,bytes=-1=;countHardLimit=3"}, {"/zookeeper_stats", "count=0,bytes=0"}} {
		if _, err := raw.Create("/zookeeper/quota"+zookeeper.RootOf(t)+node[0], []byte(node[1]), 0, zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := u.Acquire(t.Context(), u.mutex("other", long)); !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "enforceQuota") {
		t.Errorf("Acquire: got %v, want ErrRefused with enforceQuota", err)
	}
	_, err := u.Renew(t.Context(), held)
	if err = errors.Join(err, u.Release(t.Context(), held)); err != nil {
		t.Errorf("the holder: %v", err)
	}
}

// conforms runs a short part of the conformance suite.
func conforms(t *testing.T, connect func(*testing.T) driver.Backend) {
	skip := make(map[string]string)
	for _, name := range drivertest.Guarantees() {
		if !slices.Contains([]string{"Exclusion", "ReaderWriter", "Blocks", "Revocation"}, name) {
			skip[name] = "TestConformance has it"
		}
	}
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			return drivertest.Store{Connect: func() driver.Backend { return connect(t) }}
		},
		TTL: 600 * time.Millisecond, Prompt: 15 * time.Second, Skip: skip,
	})
}
