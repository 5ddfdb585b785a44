package redis

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestOnlyARespondingSentinelOrClusterNodeSuggestsAFailover(t *testing.T) {
	certs := testserver.NewCertificates(t)
	secure := testserver.StartRedis(t, testserver.RedisOptions{TLS: certs})
	up, down := testserver.StartRedis(t, testserver.RedisOptions{}), "127.0.0.1:"+testserver.FreePort(t)
	up.Do("CONFIG", "SET", "requirepass", "secret")
	for url, want := range map[string]bool{
		"redis+sentinel://" + down + "," + up.Addr + "/m": true,
		"redis+sentinel://" + down + "/m":                 false,
		"redis://" + up.Addr:                              false,
		"rediss+cluster://" + secure.Addr + "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey: true,
	} {
		u, err := storeurl.Parse(url, Store().Opener)
		if err != nil {
			t.Fatal(err)
		}
		if got := discoveryResponds(t.Context(), u); got != want {
			t.Errorf("%s: got %t, want %t", url, got, want)
		}
	}
}
