package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A Go program detaches a lock for use with the CLI, and resumes a lock from pawl acquire. Each CLI
// command runs in a separate process.
func TestAHandleGoesFromGoToTheProgramAndBack(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) string{
		"file": fileURL,
		"redis": func(t *testing.T) string {
			_, url := startRedis(t)
			return url
		},
		"quorum": func(t *testing.T) string {
			var addrs []string
			for range 3 {
				addrs = append(addrs, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
			}
			return "redlock+redis://" + strings.Join(addrs, ",")
		},
		"etcd":      etcdURL,
		"zookeeper": zooKeeperURL,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := start(t)
			pawls := func(want int, args ...string) string {
				t.Helper()
				code, out := ask(t, url, args...)
				if code != want {
					t.Errorf("pawl %s: got exit code %d, want %d: %s", args[0], code, want, out)
				}
				return out
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			target, err := open.Parse(url)
			if err != nil {
				t.Fatal(err)
			}
			backend, err := target.Open()
			if err != nil {
				t.Fatal(err)
			}
			defer backend.Close()
			client, err := pawl.New(backend, &pawl.Options{TTL: 20 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			lease, err := client.Mutex("k").Acquire(ctx)
			if err != nil {
				t.Fatal(err)
			}
			handle, err := lease.Detach(ctx)
			if err != nil {
				t.Fatal(err)
			}
			pawls(0, "renew", "k", "--handle", handle)
			pawls(0, "check", "k", "--handle", handle)
			pawls(64, "check", "k", "--handle", handle, "--url", "mem://")
			pawls(0, "release", "k", "--handle", handle)
			pawls(1, "show", "-q", "k")
			if _, err := client.Resume(ctx, handle); !errors.Is(err, pawl.ErrLost) {
				t.Errorf("Resume after pawl release: got %v, want ErrLost", err)
			}

			var fence uint64
			if _, err := fmt.Sscanf(pawls(0, "acquire", "k"), "handle=%s\nfence=%d", &handle, &fence); err != nil {
				t.Fatal(err)
			}
			lease, err = client.Resume(ctx, handle)
			if err != nil {
				t.Fatal(err)
			}
			if lease.Token().Number != fence {
				t.Errorf("got the token %d, want that of pawl acquire, %d", lease.Token().Number, fence)
			}
			pawls(0, "check", "k", "--handle", handle)
			if err := lease.Release(ctx); err != nil {
				t.Error(err)
			}
			pawls(79, "check", "k", "--handle", handle)
			pawls(1, "show", "-q", "k")
		})
	}
}

func TestAnOutdatedHandleHearsWhatBecameOfItsLock(t *testing.T) {
	t.Parallel()
	url, ctx := fileURL(t), t.Context()
	target, _ := open.Parse(url)
	b, err := target.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c, _ := pawl.New(b, &pawl.Options{TTL: time.Hour, MinHold: time.Hour})
	defer c.Close()
	lease, _ := c.WriteLock("k").Acquire(ctx)
	old, _ := lease.Detach(ctx)
	if lease, err = c.Resume(ctx, old); err != nil {
		t.Fatal(err)
	}
	hears := func(err error, want string) {
		t.Helper()
		run := startPawl(t, url, "renew", "k", "--handle", old)
		if ws := run.wait(); err != nil || ws.ExitStatus() != exitLost || !strings.Contains(run.stderr.String(), want) {
			t.Errorf("got %v and wait status %#x, want %d and %q", err, ws, exitLost, want)
		}
	}
	hears(lease.Downgrade(ctx, c.ReadLock("k")), "it was downgraded")
	hears(lease.Release(ctx), "it was released")
}
