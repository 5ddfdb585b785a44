package etcd

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/pawlock/pawl/storeurl"
)

// redialInterval is how often a client tries to reach a member that is down.
const redialInterval = time.Second

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// redialOptions make a client of u reconnect soon after an outage. By default, gRPC's backoff
// grows to two minutes.
func redialOptions(u *storeurl.URL) []grpc.DialOption {
	// These are gRPC's defaults. Without MinConnectTimeout, MaxDelay would also limit each attempt.
	params := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 20 * time.Second}
	params.Backoff.MaxDelay = redialInterval
	options := []grpc.DialOption{grpc.WithConnectParams(params)}

	dial := dialFunc(u.Dial)
	if dial == nil {
		if slices.ContainsFunc(u.Hosts, usesProxy) {
			return options // gRPC ignores HTTPS_PROXY if it is given a dialer
		}
		dial = dialFunc(new(net.Dialer).DialContext).overlapping
	}
	return append(options, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return dial(ctx, "tcp", address)
	}))
}

func usesProxy(h storeurl.Host) bool {
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: h.Addr()}})
	return proxy != nil || err != nil
}

// overlapping dials, and adds a short attempt at each redialInterval while the first is pending.
// If packets are dropped, the kernel resends a SYN less and less often, so the first attempt alone
// would notice the server's return seconds late. It keeps running, because the network may be slow.
func (dial dialFunc) overlapping(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	connected, failed := make(chan net.Conn), make(chan error, 1)
	attempt := func(limit context.Context) error {
		conn, err := dial(limit, network, address)
		if err != nil {
			return err
		}
		select {
		case connected <- conn:
			return nil
		case <-ctx.Done():
			conn.Close()
			return ctx.Err()
		}
	}
	go func() { failed <- attempt(ctx) }()
	for tick := time.Tick(redialInterval); ; {
		select {
		case conn := <-connected:
			return conn, nil
		case err := <-failed:
			return nil, err
		case <-tick:
			go func() {
				short, cancel := context.WithTimeout(ctx, redialInterval)
				defer cancel()
				_ = attempt(short) // only the first attempt's error is reported
			}()
		}
	}
}
