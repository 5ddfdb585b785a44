package file_test

import (
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A pausedWriter is a backend whose next request pauses right after it has read the clock.
type pausedWriter struct {
	driver.Backend
	during chan func()
}

func openPaused(t *testing.T, m *machine, dir string) pausedWriter {
	t.Helper()
	during := make(chan func(), 1)
	since := func() time.Duration {
		now := time.Duration(m.since.Load())
		select {
		case f := <-during:
			f()
		default:
		}
		return now
	}
	b, err := file.NewAt(dir, m.boot, since, func() time.Time { return time.Unix(0, m.wall.Load()) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return pausedWriter{b, during}
}

// overlap runs first, which must be a request for the key "k". While that request is paused, overlap
// calls meanwhile, and then starts the request late. It returns the error of late.
func (w pausedWriter) overlap(t *testing.T, first, meanwhile func(), late func() error) (err error) {
	t.Helper()
	var sent sync.WaitGroup
	w.during <- func() {
		meanwhile()
		sent.Go(func() { err = late() })
		polltest.Until(t, "the late request waits", func() bool { return file.Pending(w.Backend, "k") == 1 })
	}
	first()
	if len(w.during) > 0 {
		t.Fatal("the first request has not read the clock")
	}
	sent.Wait()
	return err
}

// A holder counts its TTL from when it sent its request, so the store must not count from the paused
// writer's earlier clock reading.
func TestARequestBehindAPausedWriterGetsItsWholeTime(t *testing.T) {
	for _, request := range []string{"Acquire", "Renew", "Release with Keep"} {
		t.Run(request, func(t *testing.T) {
			m, dir := newMachine("boot"), t.TempDir()
			b, rival := openPaused(t, m, dir), m.open(t, dir)
			early, late := reader("early"), reader("late")
			early.Grant = acquire(t, b, early)
			first := func() { acquire(t, b, early) }
			send := func() error { return second(b.Acquire(t.Context(), late)) }
			if request != "Acquire" {
				late.Grant = acquire(t, b, late)
				first = func() { wantErr(t, "Renew", second(b.Renew(t.Context(), early)), nil) }
				send = func() error { return second(b.Renew(t.Context(), late)) }
			}
			if request == "Release with Keep" {
				late.Keep = late.TTL
				send = func() error { return b.Release(t.Context(), late) }
			}
			wantErr(t, "the late request", b.overlap(t, first, func() { m.sleep(late.TTL / 2) }, send), nil)

			m.sleep(late.TTL - 1)
			wantErr(t, "a rival 1ns before the end", second(rival.Acquire(t.Context(), mutex("k", "rival"))), driver.ErrHeld)
			m.sleep(1)
			acquire(t, rival, mutex("k", "rival"))
		})
	}
}

func TestARequestBehindAPausedWriterFindsANewRecord(t *testing.T) {
	for request, send := range map[string]func(driver.Backend, driver.Claim) error{
		"Renew":   func(b driver.Backend, c driver.Claim) error { return second(b.Renew(t.Context(), c)) },
		"Release": func(b driver.Backend, c driver.Claim) error { return b.Release(t.Context(), c) },
		"Revoke": func(b driver.Backend, c driver.Claim) error {
			return b.Revoke(t.Context(), c.Key, c.ID, driver.Notice{Force: true})
		},
	} {
		t.Run(request, func(t *testing.T) {
			m, dir := newMachine("boot"), t.TempDir()
			b, other := openPaused(t, m, dir), m.open(t, dir)
			c := mutex("k", "a")
			err := b.overlap(t,
				func() {
					wantErr(t, "Release without a record", b.Release(t.Context(), mutex("k", "never granted")), nil)
				},
				func() { c.Grant = acquire(t, other, c) },
				func() error { return send(b, c) })
			wantErr(t, "the late request", err, nil)
		})
	}
}
