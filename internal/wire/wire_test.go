package wire_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/wire"
)

func connect(w *wire.Wire) (client, server net.Conn) {
	client, near := net.Pipe()
	far, server := net.Pipe()
	w.Join(near, far)
	return client, server
}

// read returns the next byte, or an error if none arrives within a minute.
func read(c net.Conn) (string, error) {
	c.SetReadDeadline(time.Now().Add(time.Minute))
	b := make([]byte, 1)
	n, err := c.Read(b)
	return string(b[:n]), err
}

func TestDelaysDoNotAddUpOrReorder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w wire.Wire
		defer w.Close()
		client, server := connect(&w)
		began := time.Now()
		go func() {
			w.Delay(wire.Requests, time.Second)
			for _, s := range []string{"a", "b", "c"} {
				io.WriteString(client, s)
				time.Sleep(time.Millisecond)
			}
			w.Delay(wire.Requests, 0)
			io.WriteString(client, "d")
			client.Close()
		}()
		for i, want := range []string{"a", "b", "c", "d"} {
			at := time.Second + time.Duration(min(i, 2))*time.Millisecond
			if got, err := read(server); got != want || time.Since(began) != at {
				t.Errorf("got %q, %v after %v, want %q after %v", got, err, time.Since(began), want, at)
			}
		}
		if _, err := read(server); !errors.Is(err, io.EOF) {
			t.Errorf("at the end: got %v, want EOF", err)
		}
	})
}

func TestSilenceSparesNewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w wire.Wire
		defer w.Close()
		client, server := connect(&w)
		w.Silence()
		w.Heal()
		io.WriteString(server, "a")
		if got, err := read(client); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the client: got %q, %v, want nothing", got, err)
		}
		io.WriteString(client, "b")
		client.Close()
		if got, err := read(server); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the server: got %q, %v, want nothing, not even the end", got, err)
		}
		client, server = connect(&w)
		io.WriteString(client, "c")
		if got, err := read(server); got != "c" {
			t.Errorf("a new connection: got %q, %v, want c", got, err)
		}
	})
}
