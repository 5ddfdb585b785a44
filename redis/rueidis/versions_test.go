package rueidis_test

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/storetest"
	"github.com/pawlock/pawl/internal/testserver"
)

func TestServerVersions(t *testing.T) {
	for _, version := range []string{"6.2", "8"} {
		t.Run(version, func(t *testing.T) {
			s := testserver.StartRedis(t, testserver.RedisOptions{Version: version})
			storetest.Run(t, func() driver.Backend { return newClient(t, s.Addr).Backend })
		})
	}
}
