package rueidis

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/redis/internal/hosts"
	"github.com/pawlock/pawl/redis/internal/redisurl"
	"github.com/pawlock/pawl/redis/internal/sentinel"
	"github.com/pawlock/pawl/storeurl"
)

// Opener returns the opener for Redis and Valkey URLs: a single server, Sentinel or Redlock. It
// accepts the same URLs as the opener in package goredis, and checks Redlock nodes in the same way.
// Opening a cluster URL returns [driver.ErrUnsupported]. The go-redis pool parameters, read_timeout
// and write_timeout have no effect.
func Opener() storeurl.Opener {
	return redisurl.Library{
		Check: func(u *storeurl.URL) error {
			_, err := tuning(u)
			return err
		},
		Dial: dialURL,
	}.Opener()
}

func dialURL(u *storeurl.URL) (redisurl.Client, error) {
	o, err := tuning(u)
	if err != nil {
		return redisurl.Client{}, fmt.Errorf("a parameter %w", err)
	}
	if o.TLSConfig, err = opening.TLSConfig(u); err != nil {
		return redisurl.Client{}, err
	}
	for _, h := range u.Hosts {
		o.InitAddress = append(o.InitAddress, h.Addr())
	}
	o.SelectDB = redisurl.Database(u)
	o.AuthCredentialsFn = func(to rueidis.AuthCredentialsContext) (rueidis.AuthCredentials, error) {
		if _, ok := to.Address.(sentinelAddr); ok {
			return rueidis.AuthCredentials{Username: u.Get("sentinel_username"), Password: u.Get("sentinel_password")}, nil
		}
		user, password, err := redisurl.Credentials(u)
		return rueidis.AuthCredentials{Username: user, Password: password}, err
	}
	toSentinel := new(tls.Config) // a marker, by which DialCtxFn recognises that it is dialling a sentinel
	network, connect := "tcp", hosts.Dialer(u, o.TLSConfig, o.Dialer.Timeout)
	var follower *sentinel.Follower
	switch u.Kind().Name {
	case redisurl.Cluster:
		return redisurl.Client{}, errCluster
	case redisurl.Socket:
		network, o.InitAddress = "unix", []string{u.Path}
		if connect == nil {
			connect = o.Dialer.DialContext
		}
	case redisurl.Sentinel:
		follower = sentinel.NewFollower(u, hosts.NewListed(withKeepAlive(*u, o.Dialer), o.TLSConfig, o.Dialer.Timeout))
		connect = follower.Dial
		o.Sentinel = rueidis.SentinelOption{MasterSet: u.Path, Dialer: o.Dialer, TLSConfig: toSentinel}
	}
	if connect != nil {
		o.DialCtxFn = func(ctx context.Context, address string, d *net.Dialer, config *tls.Config) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, d.Timeout)
			defer cancel()
			if follower != nil && config != toSentinel {
				if err := follower.Listening.NoteMaster(address); err != nil {
					return nil, err
				}
			}
			c, err := connect(ctx, network, address)
			if err == nil && config == toSentinel {
				c = sentinelConn{follower.Listening.NoteSentinel(c)}
			}
			return c, err
		}
	}
	l := &lazy{option: o}
	n := newNode(l.get)
	return redisurl.Client{Node: n, Info: n.info, Closer: l, Follower: follower}, nil
}

// withKeepAlive returns a copy of u whose idle connections survive a network cut of less than 8 s,
// and fail within 10 s. Rueidis learns of a failover from one sentinel, and asks another only when
// that connection fails. A Dial function of the user's stays in place.
//
// Pings would also fail while a sentinel merely stalls, and each new lookup can reach a stale one.
func withKeepAlive(u storeurl.URL, d net.Dialer) *storeurl.URL {
	if u.Dial == nil {
		d.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 9}
		u.Dial = d.DialContext
	}
	return &u
}

// A sentinelConn is a connection to a sentinel. Rueidis calls the same credentials function for
// sentinels and servers, and passes it only the remote address, so a sentinel's address is marked
// with the type sentinelAddr.
type sentinelConn struct{ net.Conn }

type sentinelAddr struct{ net.Addr }

// RemoteAddr implements net.Conn.
func (c sentinelConn) RemoteAddr() net.Addr { return sentinelAddr{c.Conn.RemoteAddr()} }

func tuning(u *storeurl.URL) (rueidis.ClientOption, error) {
	o := rueidis.ClientOption{
		ClientName: u.Get("client_name"), AlwaysRESP2: u.Get("protocol") == "2",
		ForceSingleClient: true, DisableCache: true, DisableRetry: true, ClientSetInfo: rueidis.DisableClientSetInfo,
	}
	if !slices.Contains([]string{"", "0", "2", "3"}, u.Get("protocol")) {
		return o, errors.New("must be 2 or 3")
	}
	text := cmp.Or(u.Get("dial_timeout"), "0")
	if _, err := strconv.Atoi(text); err == nil {
		text += "s" // a bare number means seconds, as in go-redis
	}
	timeout, err := time.ParseDuration(text)
	if err != nil || timeout < 0 {
		return o, errors.New("is not a duration such as 3s")
	}
	o.Dialer.Timeout = cmp.Or(timeout, opening.ConnectTimeout)
	return o, nil
}

func (n *node) info(ctx context.Context) (string, error) {
	c, err := n.use(ctx)
	if err != nil {
		return "", err
	}
	text, err := n.do(ctx, c, "INFO").ToString()
	return text, sent(ctx, c, err)
}
