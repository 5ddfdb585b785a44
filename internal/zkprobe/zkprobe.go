// Package zkprobe asks a ZooKeeper server for settings that its client library does not tell.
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

// A Server makes a new connection to one server.
type Server func(context.Context) (net.Conn, error)

// patience bounds one question.
const patience = 10 * time.Second

// open returns a connection that ends with ctx, with the patience, or when end is called.
func (s Server) open(ctx context.Context) (c net.Conn, end func(), err error) {
	if c, err = s(ctx); err != nil {
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience)) // a tunnel may have no deadlines
	return c, func() { stop(); c.Close() }, nil
}

// Word sends one of the commands of four letters, and returns the answer.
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

// Tick returns the server's tickTime, or 0 if it does not answer the command conf.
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

// Agree asks the server for a session, and returns how long the server lets it be. The
// shortest may be over on a busy server before there is an answer: then it asks again.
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

// session begins a session, and ends it.
func (s Server) session(ctx context.Context, session time.Duration) (time.Duration, error) {
	c, hangUp, err := s.open(ctx)
	if err != nil {
		return 0, err
	}
	defer hangUp()
	// Version, last zxid, timeout, session and password of none.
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
		_, _ = io.Copy(io.Discard, c) // until the server closes: the session has ended then
	}
	return time.Duration(answer.Timeout) * time.Millisecond, nil
}
