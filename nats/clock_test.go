package nats_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

// A clock simulates a server whose clock was set forward by ahead. The clock of a single Go program
// can't be set, so it rewrites the timestamps in the server's responses.
type clock struct{ ahead atomic.Int64 }

// Dial implements nats.CustomDialer.
func (c *clock) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	out, in := io.Pipe()
	go func() {
		in.CloseWithError(c.copy(in, bufio.NewReader(conn)))
	}()
	return &shifted{conn, out}, nil
}

type shifted struct {
	net.Conn
	from *io.PipeReader
}

func (s *shifted) Read(b []byte) (int, error) { return s.from.Read(b) }

func (s *shifted) Close() error { return errors.Join(s.Conn.Close(), s.from.Close()) }

var times = regexp.MustCompile(`"(ts|time)":"([^"]+)Z"`)

// copy forwards the server's messages, with their timestamps rewritten.
func (c *clock) copy(to io.Writer, from *bufio.Reader) error {
	for {
		line, err := from.ReadBytes('\n')
		if err != nil {
			return err
		}
		if fields := bytes.Fields(line); bytes.HasPrefix(line, []byte("MSG ")) || bytes.HasPrefix(line, []byte("HMSG ")) {
			size, err := strconv.Atoi(string(fields[len(fields)-1]))
			if err != nil {
				return err
			}
			body := make([]byte, size+2)
			if _, err := io.ReadFull(from, body); err != nil {
				return err
			}
			line = append(line, times.ReplaceAllFunc(body, c.change)...)
		}
		if _, err := to.Write(line); err != nil {
			return err
		}
	}
}

// change shifts one timestamp. It keeps the text's length, because the message's header line states
// its size.
func (c *clock) change(text []byte) []byte {
	parts := times.FindSubmatch(text)
	seconds, fraction, _ := bytes.Cut(parts[2], []byte("."))
	t, err := time.Parse("2006-01-02T15:04:05", string(seconds))
	if err != nil {
		return text
	}
	if len(fraction) > 0 {
		fraction = append([]byte("."), fraction...)
	}
	return fmt.Appendf(nil, `"%s":"%s%sZ"`, parts[1], t.Add(time.Duration(c.ahead.Load())).Format("2006-01-02T15:04:05"), fraction)
}

// The server's clock is set forward after the client has read it. Other clients then consider that
// client's next grant to be written too late, so the client must not rely on it either.
func TestAClockSetForwardMakesNoSecondHolder(t *testing.T) {
	t.Parallel()
	var server clock
	addr := testserver.StartNATS(t, 1)[0].Addr
	connect := func() driver.Backend {
		nc, err := natsgo.Connect(addr, natsgo.SetCustomDialer(&server), natsgo.Timeout(noHurry))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		return nats.New(nc, nil)
	}
	a, b := connect(), connect()
	acquire := func(b driver.Backend) (driver.Claim, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // a third of the TTL
		defer cancel()
		c := mutex("k")
		var err error
		c.Grant, err = b.Acquire(ctx, c)
		return c, err
	}
	c, err := acquire(a)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Release(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	server.ahead.Store(int64(30 * time.Second))
	if c, err = acquire(a); err != nil { // its first write is too late, and the second is valid
		t.Fatal(err)
	}
	_, err = acquire(b)
	if held, ok := errors.AsType[*driver.HeldError](err); !ok || held.Holder.ID != c.ID || held.Holder.Grant.Token != c.Grant.Token {
		t.Errorf("the second client: got %v, want that the first holds with the token that it was told", err)
	}
}
