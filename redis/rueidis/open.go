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
	"github.com/pawlock/pawl/redis/internal/redisurl"
	"github.com/pawlock/pawl/storeurl"
)

// Opener returns the opener of Redis and Valkey: a server, Sentinel, or Redlock. It reads
// the same URLs as that of package goredis, and checks the nodes of Redlock alike. A cluster
// is [driver.ErrUnsupported]. The parameters for the pool of go-redis, and its read_timeout
// and write_timeout, have no effect.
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
	o.AuthCredentialsFn = func(rueidis.AuthCredentialsContext) (rueidis.AuthCredentials, error) {
		user, password, err := redisurl.Credentials(u)
		return rueidis.AuthCredentials{Username: user, Password: password}, err
	}
	network, connect := "tcp", redisurl.Dialer(u, o.TLSConfig, o.Dialer.Timeout)
	switch u.Kind().Name {
	case redisurl.Cluster:
		return redisurl.Client{}, errCluster
	case redisurl.Socket:
		network, o.InitAddress = "unix", []string{u.Path}
		if connect == nil {
			connect = o.Dialer.DialContext
		}
	case redisurl.Sentinel:
		connect = redisurl.NewListed(u, o.TLSConfig, o.Dialer.Timeout).Dial
		// Rueidis would send the answer of AuthCredentialsFn to the sentinels too.
		o.AuthCredentialsFn = nil
		if o.Username, o.Password, err = redisurl.Credentials(u); err != nil {
			return redisurl.Client{}, err
		}
		o.Sentinel = rueidis.SentinelOption{
			MasterSet: u.Path, Username: u.Get("sentinel_username"), Password: u.Get("sentinel_password"),
			Dialer: o.Dialer, TLSConfig: o.TLSConfig,
		}
	}
	if connect != nil {
		o.DialCtxFn = func(ctx context.Context, address string, d *net.Dialer, _ *tls.Config) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, d.Timeout)
			defer cancel()
			return connect(ctx, network, address)
		}
	}
	l := &lazy{option: o}
	n := newNode(l.get)
	return redisurl.Client{Node: n, Info: n.info, Closer: l}, nil
}

func tuning(u *storeurl.URL) (rueidis.ClientOption, error) {
	o := rueidis.ClientOption{
		ClientName: u.Get("client_name"), AlwaysRESP2: u.Get("protocol") == "2",
		ForceSingleClient: true, DisableCache: true, DisableRetry: true, ClientSetInfo: rueidis.DisableClientSetInfo,
	}
	if !slices.Contains([]string{"", "0", "2", "3"}, u.Get("protocol")) {
		return o, errors.New("is neither 2 nor 3")
	}
	text := cmp.Or(u.Get("dial_timeout"), "0")
	if _, err := strconv.Atoi(text); err == nil {
		text += "s" // as go-redis reads it
	}
	timeout, err := time.ParseDuration(text)
	if err != nil || timeout < 0 {
		return o, errors.New("is not a length of time, as 3s")
	}
	o.Dialer.Timeout = cmp.Or(timeout, opening.DialTimeout)
	return o, nil
}

func (n *node) info(ctx context.Context) (string, error) {
	c, err := n.use(ctx)
	if err != nil {
		return "", err
	}
	text, err := n.do(ctx, c, c.B().Arbitrary("INFO")).ToString()
	return text, sent(ctx, c, err)
}
