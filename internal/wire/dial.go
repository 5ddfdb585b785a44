package wire

import (
	"context"
	"net"
	"syscall"
)

// Dial is like net.Dialer.DialContext, but the connection passes through w.
func (w *Wire) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if !w.Open() {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	server, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	w.Join(far, server)
	return near, nil
}
