package redis

import (
	"context"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// discoveryResponds reports whether u lists a sentinel or a cluster node that responds. It sends no
// credentials, because a rejection is a response too.
func discoveryResponds(ctx context.Context, u *storeurl.URL) bool {
	if kind := u.Kind().Name; kind != "redis+sentinel" && kind != "redis+cluster" {
		return false
	}
	config, err := opening.TLSConfig(u)
	if err != nil {
		return false
	}
	errs := make(chan error, len(u.Hosts))
	for _, h := range u.Hosts {
		client := goredis.NewClient(&goredis.Options{
			Addr: h.Addr(), TLSConfig: config, Protocol: 2, DialTimeout: opening.ConnectTimeout, ReadTimeout: -1,
			DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, DisableIdentity: true,
		})
		defer client.Close()
		go func() { errs <- client.Ping(ctx).Err() }()
	}
	for range u.Hosts {
		if err := <-errs; err == nil || answered(err) {
			return true
		}
	}
	return false
}
