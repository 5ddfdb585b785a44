package redisurl

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pawlock/pawl/storeurl"
)

// Dialer returns how to connect to the servers of u with TLS, within timeout. If config is
// nil it returns the Dial of u, which may be nil too.
func Dialer(u *storeurl.URL, config *tls.Config, timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	dial := u.Dial
	if config == nil {
		return dial
	}
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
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
		return &secured{Conn: secure}, nil
	}
}

// A secured connection tells why the server has refused it.
//
// In TLS 1.3 the server checks the client's certificate after the client's handshake has
// ended. It sends an alert, and closes. If that comes before the first request, the write
// fails and nobody reads the alert. So the first write leaves its failure to the next read.
type secured struct {
	*tls.Conn
	wrote atomic.Bool
}

// Write implements net.Conn.
func (c *secured) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if !c.wrote.Swap(true) && (errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)) {
		return len(p), nil
	}
	return n, err
}
