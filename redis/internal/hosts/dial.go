package hosts

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/neterr"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// Dialer returns a function that connects to the servers of u with TLS, within timeout. If config
// is nil, it returns u.Dial, which may be nil too.
func Dialer(u *storeurl.URL, config *tls.Config, timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	dial := u.Dial
	if config == nil {
		return dial
	}
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	return (&tlsDialer{plain: dial, config: config, ca: opening.NewCAFile(u), hosts: u.Hosts, timeout: timeout}).dial
}

// A tlsDialer accepts a certificate that is valid for the dialled address, or for any host in the
// URL. Clusters and sentinels announce IP addresses, which a provider's certificate rarely lists.
// This is safe, because a server with a certificate for one of the URL's hosts could redirect the
// client to any address anyway.
type tlsDialer struct {
	plain   func(ctx context.Context, network, address string) (net.Conn, error)
	config  *tls.Config
	ca      *opening.CAFile
	hosts   []storeurl.Host
	timeout time.Duration
	names   sync.Map // address -> the host name that its certificate last matched, to save a handshake
}

func (d *tlsDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	own, _, err := net.SplitHostPort(address)
	if err != nil {
		own = address
	}
	name := own
	if last, ok := d.names.Load(address); ok {
		name = last.(string)
	}
	c, err := d.handshake(ctx, network, address, name)
	if wrong, ok := errors.AsType[x509.HostnameError](err); ok {
		for _, h := range append([]storeurl.Host{{Name: own}}, d.hosts...) {
			if wrong.Certificate.VerifyHostname(h.Name) == nil {
				d.names.Store(address, h.Name)
				return d.handshake(ctx, network, address, h.Name)
			}
		}
	}
	return c, err
}

// handshake connects to address, and checks that its certificate is valid for name.
func (d *tlsDialer) handshake(ctx context.Context, network, address, name string) (net.Conn, error) {
	c, err := d.plain(ctx, network, address)
	if err != nil {
		return nil, err
	}
	named := d.ca.Apply(d.config)
	named.ServerName = name
	secure := tls.Client(c, named)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return &secured{Conn: secure}, nil
}

// secured wraps a TLS connection so that the server's reason for rejecting it is not lost.
//
// In TLS 1.3 the server checks the client's certificate after the client's handshake has finished.
// To reject it, the server sends an alert and closes the connection. If that happens before the
// first request, the write fails, and the alert is never read. The first Write therefore ignores a
// closed connection, so that the next Read reports the alert.
type secured struct {
	*tls.Conn
	wrote atomic.Bool
}

// Write implements net.Conn.
func (c *secured) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if !c.wrote.Swap(true) && neterr.Dropped(err) {
		return len(p), nil
	}
	return n, err
}
