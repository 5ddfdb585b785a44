package backlog_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/memory"
)

func TestAReaderPassesAnIdleReaderButNoWriter(t *testing.T) {
	files, err := file.New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for _, b := range []driver.Backend{memory.New(nil), files} {
		ask := func(id string, capacity int, want error) driver.Claim {
			c := driver.Claim{Key: "k", ID: "test/" + id, Weight: 1, Capacity: capacity, TTL: time.Hour, Queue: true}
			if _, err := b.Acquire(ctx, c); !errors.Is(err, want) {
				t.Fatalf("%s, %s: got %v, want %v", b.Traits().Name, id, err, want)
			}
			return c
		}
		holder := ask("holder", 1, nil)
		ask("idle", driver.Unlimited, driver.ErrHeld)
		passer := ask("passer", driver.Unlimited, driver.ErrHeld)
		ask("writer", 1, driver.ErrHeld)
		if err := errors.Join(b.Release(ctx, holder), b.Wait(ctx, passer, nil)); err != nil {
			t.Fatalf("%s: %v", b.Traits().Name, err)
		}
		ask("passer", driver.Unlimited, nil)
		ask("late", driver.Unlimited, driver.ErrHeld)
		ask("idle", driver.Unlimited, nil)
	}
}
