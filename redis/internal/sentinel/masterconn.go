package sentinel

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// A masterConn is a connection to a server that a sentinel has announced.
type masterConn struct {
	net.Conn
	follower *Follower
	address  string
	epoch    int         // in which a sentinel last named the server; used only by leaveReplaced
	left     atomic.Bool // leaveReplaced has closed it
	scripts  atomic.Bool // a script was sent on it
}

// Read implements net.Conn.
func (c *masterConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.scripts.Load() {
		c.follower.responders.noteRead(c.address)
	}
	return n, c.eofIfLeft(err)
}

// Write implements net.Conn.
func (c *masterConn) Write(p []byte) (int, error) {
	if !c.scripts.Load() && hasScript(p) {
		c.scripts.Store(true)
	}
	n, err := c.Conn.Write(p)
	return n, c.eofIfLeft(err)
}

// SetReadDeadline implements net.Conn.
func (c *masterConn) SetReadDeadline(t time.Time) error {
	return c.eofIfLeft(c.Conn.SetReadDeadline(t))
}

// SetWriteDeadline implements net.Conn.
func (c *masterConn) SetWriteDeadline(t time.Time) error {
	return c.eofIfLeft(c.Conn.SetWriteDeadline(t))
}

// eofIfLeft makes a connection that we have left look like one that the server has closed. The
// adapters then repair their pools, and callers repeat their requests.
func (c *masterConn) eofIfLeft(err error) error {
	if err != nil && c.left.Load() {
		return io.EOF
	}
	return err
}

// Close implements net.Conn.
func (c *masterConn) Close() error {
	c.follower.conns.Delete(c)
	return c.Conn.Close()
}
