// Package zkprobe queries a ZooKeeper server for settings that the client library does not expose.
package zkprobe

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"github.com/pawlock/pawl/internal/neterr"
)

// A Server is a function that opens a new connection to one ZooKeeper server.
type Server func(context.Context) (net.Conn, error)

// patience is the timeout of one query.
const patience = 10 * time.Second

// open returns a new connection, whose deadline is set to the query timeout (the constant patience).
// The connection is closed when ctx is done, or when the returned function end is called.
func (s Server) open(ctx context.Context) (c net.Conn, end func(), err error) {
	if c, err = s(ctx); err != nil {
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience)) // ignore the error: a tunnelled connection may not support deadlines
	return c, func() { stop(); c.Close() }, nil
}

// Word sends one of ZooKeeper's four-letter commands, and returns the response.
func (s Server) Word(ctx context.Context, command string) (string, error) {
	c, end, err := s.open(ctx)
	if err != nil {
		return "", err
	}
	defer end()
	if _, err := io.WriteString(c, command); err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(c, 64<<10))
	return string(text), err
}

// Tick returns the server's tickTime, or 0 if the server does not respond to the "conf" command.
func (s Server) Tick(ctx context.Context) time.Duration {
	text, err := s.Word(ctx, "conf")
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, "tickTime="); ok && err == nil {
			tick, _ := time.ParseDuration(strings.TrimSpace(value) + "ms")
			return max(tick, 0)
		}
	}
	return 0
}

// Agree requests a session with the given timeout, and returns the timeout that the server grants. On
// a busy server, a very short session may expire before the response is sent, so Agree retries in that
// case.
func (s Server) Agree(ctx context.Context, session time.Duration) (agreed time.Duration, err error) {
	for range 10 {
		agreed, err = s.session(ctx, session)
		if err == nil {
			break
		}

		mayHaveExpired := errors.Is(err, io.EOF) || neterr.Reset(err) || errors.Is(err, errNoSession)
		if !mayHaveExpired {
			break
		}
	}
	return agreed, err
}

var errNoSession = errors.New("the server rejected the session")

// session starts a session with the given timeout, closes it, and returns the timeout that the server
// granted.
func (s Server) session(ctx context.Context, session time.Duration) (time.Duration, error) {
	c, hangUp, err := s.open(ctx)
	if err != nil {
		return 0, err
	}
	defer hangUp()
	// Build a connect request: protocol version, last zxid, timeout, session ID and password. All but
	// the timeout are zero.
	hello := binary.BigEndian.AppendUint32(make([]byte, 0, 48), 44)
	hello = append(hello, make([]byte, 12)...)
	hello = binary.BigEndian.AppendUint32(hello, uint32(session.Milliseconds()))
	hello = append(hello, make([]byte, 8)...)
	hello = binary.BigEndian.AppendUint32(hello, 16)
	hello = append(hello, make([]byte, 16)...)
	if _, err := c.Write(hello); err != nil {
		return 0, err
	}
	var answer struct{ Length, Version, Timeout int32 }
	if err := binary.Read(c, binary.BigEndian, &answer); err != nil {
		return 0, err
	}
	if answer.Length < 8 || answer.Length > 1<<10 || answer.Timeout <= 0 {
		return 0, errNoSession
	}
	if _, err := io.CopyN(io.Discard, c, int64(answer.Length)-8); err != nil {
		return 0, err
	}
	const closeSession = -11
	end := binary.BigEndian.AppendUint32(nil, 8)
	end = binary.BigEndian.AppendUint32(end, 1)
	end = binary.BigEndian.AppendUint32(end, uint32(0x100000000+closeSession))
	if _, err := c.Write(end); err == nil {
		_, _ = io.Copy(io.Discard, c) // wait for the server to close the connection, which shows that the session has ended
	}
	return time.Duration(answer.Timeout) * time.Millisecond, nil
}
