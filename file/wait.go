package file

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Waiters look at the record at growing intervals. If the kernel reports changes, they
// still look, for two reasons: a process ahead of them may have died, and some file
// systems lose events.
const (
	firstLook   = 2 * time.Millisecond
	lastLook    = 50 * time.Millisecond
	watchedLook = 250 * time.Millisecond
	followLook  = 5 * time.Second // of a waiter behind another of this backend
)

// unwatched replaces watch if the kernel reports no changes.
func unwatched(string) (changed <-chan struct{}, stop func()) { return nil, func() {} }

// Wait implements driver.Backend. It starts to watch before it reads the record, so it
// misses no change. Nobody overtakes, so of the waiters of one backend only the first reads
// each change. The others follow the one ahead of them.
func (b *backend) Wait(ctx context.Context, c driver.Claim, _ *driver.HeldError) error {
	path := filepath.Join(b.dir, recordName(c.Key))
	changed, stop := b.watch(path)
	defer stop()
	done := make(chan struct{})
	b.waiting.Store(c.ID, done)
	defer close(done)
	defer b.waiting.CompareAndDelete(c.ID, done)
	for pause := firstLook; ; pause = min(2*pause, lastLook) {
		ready, left, ahead, err := b.ready(ctx, path, c)
		if ready || err != nil {
			return err
		}
		look, wake := pause, changed
		if ahead != nil {
			look, wake = followLook, ahead
		} else if changed != nil {
			look = watchedLook
		}
		timer := time.NewTimer(min(look, left))
		select {
		case <-wake:
			timer.Stop()
			pause = firstLook
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return context.Cause(ctx)
		}
	}
}

// ready reports whether an Acquire of c may succeed. If not, it returns how long it takes
// until the next claim ends unless it is renewed, and whom c can follow.
func (b *backend) ready(ctx context.Context, path string, c driver.Claim) (bool, time.Duration, <-chan struct{}, error) {
	done, err := b.looking.take(ctx, c.Key)
	if err != nil {
		return false, 0, nil, err
	}
	defer done()
	l, now, err := b.peek(ctx, path, c.Key)
	if errors.Is(err, fs.ErrNotExist) {
		return true, 0, nil, nil
	}
	if err != nil {
		return false, 0, nil, err
	}
	b.dropDead(l)
	if l.Ready(c, now) {
		return true, 0, nil, nil
	}
	left := watchedLook
	if next, ok := l.NextExpiry(); ok {
		left = next - now.Clock
	}
	return false, left, b.ahead(l, c.ID), nil
}

// ahead returns the channel of the nearest waiter of b that is before id in the queue, or nil.
func (b *backend) ahead(l *line, id string) <-chan struct{} {
	place := slices.IndexFunc(l.Entries, func(e driver.Entry) bool { return e.Claim.ID == id })
	for i := place - 1; i >= 0; i-- {
		if done, ok := b.waiting.Load(l.Entries[i].Claim.ID); ok && !l.Entries[i].Held {
			return done.(chan struct{})
		}
	}
	return nil
}
