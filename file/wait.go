package file

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/backlog"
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

// A waiter whose place is not near the head ignores changes, and pauses for each place.
const (
	near      = 32
	placeLook = time.Millisecond
)

// unwatched replaces watch if the kernel reports no changes.
func unwatched(string) (changed <-chan struct{}, stop func()) { return nil, func() {} }

// Wait implements driver.Backend. It starts to watch before it reads the record, so it misses no
// change. No waiter has room before those ahead of it, so only this backend's first waiter rereads
// the record after each change. Each of the others is woken when the Wait of the one ahead returns.
func (b *backend) Wait(ctx context.Context, c driver.Claim, _ *driver.HeldError) error {
	crowd := b.crowds.enter(c.Key)
	defer b.crowds.leave(c.Key, crowd)
	turn, leave := crowd.waiters.Turn(c.ID)
	defer leave()
	if !crowd.waiters.AwaitShown(ctx, c) {
		return context.Cause(ctx)
	}
	path := filepath.Join(b.dir, recordName(c.Key))
	changed, stop := b.watch(path)
	defer stop()
	done := make(chan struct{})
	b.waiting.Store(c.ID, done)
	defer close(done)
	defer b.waiting.CompareAndDelete(c.ID, done)
	for pause := firstLook; ; pause = min(2*pause, lastLook) {
		select {
		case crowd.looking <- struct{}{}:
		case <-turn:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		s, err := b.look(ctx, path, c)
		<-crowd.looking
		if s.ready || err != nil {
			return err
		}
		look, wake := pause, changed
		switch {
		case s.ahead != nil:
			look, wake = followLook, s.ahead
		case s.place > near:
			look, wake = min(max(time.Duration(s.place)*placeLook, pause), watchedLook), nil
		case changed != nil:
			look = watchedLook
		}
		timer := time.NewTimer(min(look, s.left))
		select {
		case <-turn:
			timer.Stop()
			return nil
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

// A sight is what a waiter needs to know of the line.
type sight struct {
	ready bool            // an Acquire may succeed
	left  time.Duration   // until the next claim ends unless it is renewed
	place int             // how many wait ahead
	ahead <-chan struct{} // of the nearest of them that waits in this backend, or nil
}

// look tells how c stands in the record at path.
func (b *backend) look(ctx context.Context, path string, c driver.Claim) (sight, error) {
	l, now, err := b.peek(ctx, path, c.Key)
	if errors.Is(err, fs.ErrNotExist) {
		return sight{ready: true}, nil
	}
	if err != nil {
		return sight{}, err
	}
	b.dropDead(l)
	queue := backlog.Queue{Line: &l.Line, Notes: l.backlogs}
	s := sight{ready: queue.Ready(c, now), left: watchedLook}
	if next, ok := l.NextExpiry(); ok {
		s.left = next - now.Clock
	}
	for i := slices.IndexFunc(l.Entries, func(e driver.Entry) bool { return e.Claim.ID == c.ID }) - 1; i >= 0; i-- {
		if e := &l.Entries[i]; !e.Held {
			s.place++
			if done, ok := b.waiting.Load(e.Claim.ID); ok && s.ahead == nil {
				s.ahead = done.(chan struct{})
			}
		}
	}
	return s, nil
}
