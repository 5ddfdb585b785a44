package goredis_test

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/opening"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

func TestOnlyAClusterGetsALargePool(t *testing.T) {
	for raw, want := range map[string]int{
		"redis://127.0.0.1:1":                              4,
		"redis+sentinel://127.0.0.1:1/m":                   4,
		"redis+cluster://127.0.0.1:1":                      64,
		"rediss+cluster://127.0.0.1:1":                     64,
		"redis+cluster://127.0.0.1:1?pool_size=4":          4,
		"redis+cluster://127.0.0.1:1?pool_size=200":        200,
		"redis+cluster://127.0.0.1:1?max_active_conns=10":  10,
		"redis+cluster://127.0.0.1:1?max_active_conns=200": 64,
	} {
		u, err := storeurl.Parse(raw, adapter.Opener())
		if err != nil {
			t.Fatal(err)
		}
		rdb, err := opening.Client[goredis.UniversalClient](adapter.Opener(), u)
		if err != nil {
			t.Fatal(err)
		}
		var got int
		switch rdb := rdb.(type) {
		case *goredis.Client:
			got = rdb.Options().PoolSize
		case *goredis.ClusterClient:
			got = rdb.Options().PoolSize
		}
		if rdb.Close(); got != want {
			t.Errorf("%s: got a pool of %d, want %d", raw, got, want)
		}
	}
}
