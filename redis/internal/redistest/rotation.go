package redistest

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// NewCA runs [storetest.NewCA] for each scheme. The servers announce IP addresses that their
// certificate lacks.
func NewCA(t *testing.T, o storeurl.Opener, schemes ...string) {
	for _, scheme := range schemes {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			server := testserver.RedisOptions{TLS: testserver.NewCertificatesWithoutIP(t)}
			single := func() string { return testserver.StartRedis(t, server).Addr }
			var addrs []string
			var path string
			switch scheme {
			case "rediss+sentinel":
				s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true, Server: server})
				addrs, path = s.Addrs(), "/"+s.Name
			case "rediss+cluster":
				addrs = testserver.StartCluster(t, testserver.ClusterOptions{Steady: true, Node: server}).Addrs()
			case "redlock+rediss":
				addrs = []string{single(), single(), single()}
			default:
				addrs = []string{single()}
			}
			hosts, query := ByName(server.TLS, addrs...)
			u, err := storeurl.Parse(scheme+"://"+hosts+path+query, o)
			if err != nil {
				t.Fatal(err)
			}
			storetest.NewCA(t, &u.TLS.CA, &u.Dial, func() (driver.Backend, error) {
				for _, node := range u.Nodes {
					node.TLS, node.Dial = u.TLS, u.Dial
				}
				return u.Open()
			})
		})
	}
}
