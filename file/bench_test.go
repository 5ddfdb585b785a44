package file_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/storetest"
)

func BenchmarkFirstAcquireOfAKey(b *testing.B) {
	s := open(b, b.TempDir())
	for n := 0; b.Loop(); n++ {
		if _, err := s.Acquire(b.Context(), mutex(fmt.Sprint(n), "a")); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkHandover measures the time from the start of a Release until the next waiter's Wait
// returns.
func BenchmarkHandover(b *testing.B) {
	for _, unwatched := range []bool{false, true} {
		b.Run(map[bool]string{false: "watched", true: "unwatched"}[unwatched], func(b *testing.B) {
			handover(b, unwatched)
		})
	}
}

func handover(b *testing.B, unwatched bool) {
	dir := b.TempDir()
	holder, waiter := open(b, dir), open(b, dir)
	if unwatched {
		file.Unwatch(waiter)
	}
	ids := driver.NewIdentity("bench")
	for b.Loop() {
		b.StopTimer()
		c, w := mutex("k", ids.Next()), mutex("k", ids.Next())
		w.Queue = true
		g, err := holder.Acquire(b.Context(), c)
		if err != nil {
			b.Fatal(err)
		}
		c.Grant = g
		waiter.Acquire(b.Context(), w)
		done := make(chan error)
		go func() { done <- waiter.Wait(b.Context(), w, nil) }()
		time.Sleep(200 * time.Millisecond) // until the waiter is blocked in Wait
		b.StartTimer()
		if err := holder.Release(b.Context(), c); err != nil {
			b.Fatal(err)
		}
		if err := <-done; err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		if err := waiter.Release(b.Context(), w); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
}

func BenchmarkCrowd(b *testing.B) {
	dir := b.TempDir()
	storetest.BenchmarkCrowds(b, "file", func() driver.Backend { return open(b, dir) })
}

func BenchmarkRenew(b *testing.B) {
	for name, c := range map[string]driver.Claim{"local": mutex("k", "a"), "persistent": lasting("a")} {
		b.Run(name, func(b *testing.B) {
			s := open(b, onDisk(b))
			var err error
			c.Grant, err = s.Acquire(b.Context(), c)
			for err == nil && b.Loop() {
				_, err = s.Renew(b.Context(), c)
			}
			if err != nil {
				b.Fatal(err)
			}
		})
	}
}

func BenchmarkListOf10000ReleasedKeys(b *testing.B) {
	s := open(b, inMemory(b))
	ids := driver.NewIdentity("bench")
	for n := range 10000 {
		c := mutex(fmt.Sprint("invoice/", n), ids.Next())
		if err := errors.Join(second(s.Acquire(b.Context(), c)), s.Release(b.Context(), c)); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		for h, err := range s.List(b.Context(), "") {
			b.Fatal(h, err)
		}
	}
}
