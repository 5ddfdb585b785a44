package zookeeper

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

var errClosedPort = errors.New("connection refused")

func dialClosedPort(context.Context, string, string) (net.Conn, error) { return nil, errClosedPort }

// The zk library dials once a second, and fails its unsent requests only then.
func TestAnAcquireWithoutAServerIsRefusedInTime(t *testing.T) {
	for name, test := range map[string]struct{ timeout, want time.Duration }{
		"at its deadline":  {300 * time.Millisecond, 300 * time.Millisecond},
		"at the next dial": {time.Minute, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, err := New([]string{"127.0.0.1:2181"}, &Options{Dial: dialClosedPort})
				if err != nil {
					t.Fatal(err)
				}
				defer time.Sleep(time.Minute) // the library's goroutines outlast Close
				defer b.Close()
				synctest.Wait()

				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()
				began := time.Now()
				_, err = b.Acquire(ctx, driver.Claim{Key: "k", ID: driver.NewIdentity("t").Next(), Weight: 1, Capacity: 1, TTL: time.Second})
				if !errors.Is(err, driver.ErrRefused) || !errors.Is(err, errClosedPort) {
					t.Errorf("got %v, want ErrRefused with the dial's error", err)
				}
				if took := time.Since(began); took != test.want {
					t.Errorf("got the error after %v, want %v", took, test.want)
				}
			})
		})
	}
}

func TestAnAcquireSendsNoExtraReadOnceADialHasSucceeded(t *testing.T) {
	dialer := &sessionDialer{
		connect: dialClosedPort, servers: 1, session: time.Minute,
		silenceLimit: func() time.Duration { return time.Minute },
		watching:     func() bool { return false },
	}
	if _, err := dialer.dial("tcp", "127.0.0.1:2181", time.Minute); err == nil || !dialer.unreachable.Load() {
		t.Fatalf("got %v, want a failed dial and an unreachable server", err)
	}
	dialer.connect = func(context.Context, string, string) (net.Conn, error) {
		conn, _ := net.Pipe()
		return conn, nil
	}
	conn, err := dialer.dial("tcp", "127.0.0.1:2181", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	b := &backend{dialer: dialer, conn: unanswering{t: t}}
	if err := b.awaitServer(ended); err != nil {
		t.Errorf("got %v, want no wait for a server", err)
	}
}

// An unanswering client responds to no read until the test ends.
type unanswering struct {
	client
	t *testing.T
}

func (c unanswering) Exists(string) (bool, *zk.Stat, error) {
	<-c.t.Context().Done()
	return false, nil, zk.ErrClosing
}
