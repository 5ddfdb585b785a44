package goredis

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/storeurl"
)

const poolSize = 4 // requests share their round trips, so few connections are enough

func openURL(u *storeurl.URL) (driver.Backend, error) {
	if len(u.Nodes) > 0 {
		return openQuorum(u)
	}
	client, err := Dial(u)
	if err != nil {
		return nil, err
	}
	b, err := redis.New(NewNode(client), urlOptions(u, ""))
	if err != nil {
		client.Close()
		return nil, err
	}
	return opening.Own(b, client), nil
}

// openQuorum returns the backend of independent servers.
func openQuorum(u *storeurl.URL) (driver.Backend, error) {
	var names []string
	for _, n := range u.Nodes {
		names = append(names, n.Hosts[0].Addr())
	}
	config := slices.Sorted(slices.Values(names))
	var nodes []quorum.Node
	var owned []io.Closer
	fail := func(err error) (driver.Backend, error) {
		opening.CloseAll(owned)
		return nil, err
	}
	for i, n := range u.Nodes {
		client, err := Dial(n)
		if err != nil {
			return fail(err)
		}
		owned = append(owned, client)
		b, err := redis.New(NewNode(client), urlOptions(n, strings.Join(config, ",")))
		if err != nil {
			return fail(err)
		}
		owned = append(owned, b)
		nodes = append(nodes, quorum.Node{Name: names[i], Backend: b, Probe: ProbePrefix(client, cmp.Or(n.Get("prefix"), redis.DefaultPrefix))})
	}
	b, err := quorum.New(nodes, &quorum.Options{MaxTTL: opening.Duration(u, "quarantine")})
	if err != nil {
		if b != nil {
			b.Close()
		}
		return fail(err)
	}
	return opening.Own(b, owned...), nil
}

// Dial returns a client of a server of Redis, a Sentinel or a cluster: of a
// quorum each of its Nodes has one. It does no I/O but to read certificates.
func Dial(u *storeurl.URL) (goredis.UniversalClient, error) {
	tuned, err := tuning(u)
	if err != nil {
		return nil, fmt.Errorf("a parameter %w", err)
	}
	credentials := func(context.Context) (user, password string, err error) {
		if u.Refresh == nil {
			return u.User, u.Password, nil
		}
		password, err = u.Refresh()
		return u.User, password, err
	}
	config, err := opening.TLSConfig(u)
	if err != nil {
		return nil, err
	}
	var addrs []string
	for _, h := range u.Hosts {
		addrs = append(addrs, h.Addr())
	}
	// MaxRetries is -1, because the core handles lost answers. The identity and the
	// maintenance notices are not needed, and each costs every start a round trip.
	quiet := &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	switch u.Kind().Name {
	case schemeRedlock:
		return nil, fmt.Errorf("%w: a quorum has a client for each of its Nodes", driver.ErrInvalid)
	case schemeSentinel:
		return goredis.NewFailoverClient(&goredis.FailoverOptions{
			MasterName: u.Path, SentinelAddrs: addrs, SentinelUsername: u.Get("sentinel_username"), SentinelPassword: u.Get("sentinel_password"),
			DB: database(u), CredentialsProviderContext: credentials, TLSConfig: config,
			DialTimeout: tuned.DialTimeout, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: tuned.PoolSize,
			Protocol: tuned.Protocol, ClientName: tuned.ClientName, ReadTimeout: tuned.ReadTimeout, WriteTimeout: tuned.WriteTimeout,
			PoolTimeout: tuned.PoolTimeout, PoolFIFO: tuned.PoolFIFO, MinIdleConns: tuned.MinIdleConns, MaxIdleConns: tuned.MaxIdleConns,
			MaxActiveConns: tuned.MaxActiveConns, ConnMaxIdleTime: tuned.ConnMaxIdleTime, ConnMaxLifetime: tuned.ConnMaxLifetime,
			DisableIdentity: true, Dialer: dialer(u, config),
		}), nil
	case schemeCluster:
		return goredis.NewClusterClient(&goredis.ClusterOptions{
			Addrs: addrs, CredentialsProviderContext: credentials, TLSConfig: config,
			DialTimeout: tuned.DialTimeout, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: tuned.PoolSize,
			Protocol: tuned.Protocol, ClientName: tuned.ClientName, ReadTimeout: tuned.ReadTimeout, WriteTimeout: tuned.WriteTimeout,
			PoolTimeout: tuned.PoolTimeout, PoolFIFO: tuned.PoolFIFO, MinIdleConns: tuned.MinIdleConns, MaxIdleConns: tuned.MaxIdleConns,
			MaxActiveConns: tuned.MaxActiveConns, ConnMaxIdleTime: tuned.ConnMaxIdleTime, ConnMaxLifetime: tuned.ConnMaxLifetime,
			DisableIdentity: true, MaintNotificationsConfig: quiet, Dialer: dialer(u, config),
		}), nil
	}
	o := &goredis.Options{
		Network: "tcp", DB: database(u), CredentialsProviderContext: credentials, TLSConfig: config,
		DialTimeout: tuned.DialTimeout, DialerRetries: 1, MaxRetries: -1, ContextTimeoutEnabled: true, PoolSize: tuned.PoolSize,
		Protocol: tuned.Protocol, ClientName: tuned.ClientName, ReadTimeout: tuned.ReadTimeout, WriteTimeout: tuned.WriteTimeout,
		PoolTimeout: tuned.PoolTimeout, PoolFIFO: tuned.PoolFIFO, MinIdleConns: tuned.MinIdleConns, MaxIdleConns: tuned.MaxIdleConns,
		MaxActiveConns: tuned.MaxActiveConns, ConnMaxIdleTime: tuned.ConnMaxIdleTime, ConnMaxLifetime: tuned.ConnMaxLifetime,
		DisableIdentity: true, MaintNotificationsConfig: quiet, Dialer: dialer(u, config),
	}
	if u.Scheme == schemeSocket {
		o.Network, o.Addr = "unix", u.Path
	} else {
		o.Addr = addrs[0]
	}
	return goredis.NewClient(o), nil
}

func urlOptions(u *storeurl.URL, config string) *redis.Options {
	o := &redis.Options{Prefix: u.Get("prefix")}
	if d := opening.Duration(u, "quarantine"); d > 0 {
		o.Quarantine = &redis.Quarantine{MaxTTL: d, Config: config}
	}
	return o
}

// dialer adds TLS to the Dial of u, because go-redis adds it only if it connects by itself.
func dialer(u *storeurl.URL, config *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	if u.Dial == nil {
		return nil
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := u.Dial(ctx, network, address)
		if err != nil || config == nil {
			return c, err
		}
		named := config.Clone()
		if named.ServerName, _, err = net.SplitHostPort(address); err != nil {
			named.ServerName = address
		}
		secure := tls.Client(c, named)
		if err := secure.HandshakeContext(ctx); err != nil {
			c.Close()
			return nil, err
		}
		return secure, nil
	}
}
