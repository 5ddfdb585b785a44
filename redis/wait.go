package redis

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A waiter is called when its turn comes. These limit how long it waits uncalled.
const (
	// poll is for a waiter that nobody will call: right behind a foreign holder, or
	// while the subscription is down. It is also for a waiter whose predecessor was
	// called, and has a second to answer.
	poll = 400 * time.Millisecond

	// maxPolls is how often a second all waiters of a backend poll together.
	maxPolls = 500

	// maxPoll is for all others, because a call can be lost.
	maxPoll = 5 * time.Second

	// callTime is how long a waiter that was called keeps its place. prelude.lua has it too.
	callTime = time.Second

	// nearFront is how many waiters check that the first one takes a free key. Each asks about
	// once a second at most. The next ones, up to farFromFront, check half as often.
	nearFront    = 32
	farFromFront = 512
)

// channel returns the name of the channel on which the store calls a client about k. A
// server has one channel for all keys. A cluster has one for each hash tag, on the server
// of the keys.
func (b *backend) channel(client string, k keys) string {
	if !b.sharded {
		return wakeChannel + client
	}
	start, end, _ := hashTag(k.line)
	return wakeChannel + "{" + k.line[start:end] + "}:" + client
}

// channelField returns what a record has for the channel. It can't have a hash
// tag, with spaces maybe: the scripts put that in.
func (b *backend) channelField(client string) string {
	if !b.sharded {
		return wakeChannel + client
	}
	return wakeChannel + "{}:" + client
}

const wakeChannel = "pawl:wake:"

// Wait implements driver.Backend. It returns when the claim is called, or when the claim
// in the way ends. It also returns after a while without a reason, to keep the place in
// the queue.
func (b *backend) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	began, waiting := time.Now(), b.waiting.Add(1)
	defer b.waiting.Add(-1)
	if !c.Queue && strings.Contains(c.ID, "~") && !b.sharded {
		return b.waitUntilFree(ctx, c, h, pauseFor(c, h, false, waiting))
	}
	called, listening := b.wakeup.calls(c.ID)
	pause := pauseFor(c, h, listening, waiting)
	if !listening {
		// The Acquire was not sent after the subscription was confirmed, so a
		// call may have been missed: it is repeated as soon as there is one.
		if c.Queue {
			if id, ok := driver.ParseID(c.ID); ok && b.wakeup.listen(ctx, b.channel(id.Client, b.names.of(c.Key)), pause) {
				return nil
			}
		}
	}
	timer := time.NewTimer(pause - time.Since(began))
	defer timer.Stop()
	for {
		select {
		case call := <-called:
			if call != callNext {
				return nil
			}
			timer.Reset(min(poll, pause-time.Since(began)))
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// waitUntilFree waits like Wait, for an attempt of a quorum, which has no place in the
// queue. The release of another attempt tells all that listen. Asking again finds a
// release from before the subscription was confirmed.
func (b *backend) waitUntilFree(ctx context.Context, c driver.Claim, h *driver.HeldError, pause time.Duration) error {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	channel := freeChannel + b.names.lock(c.Key)
	waiter := fmt.Sprintf("%s#%d", channel, b.waiters.Add(1)) // several may wait with one ID
	defer b.wakeup.forget(waiter)
	b.wakeup.expect(waiter, channel, pause)
	called, listening := b.wakeup.calls(waiter)
	if !listening && b.wakeup.listen(ctx, channel, pause) {
		b.wakeup.expect(waiter, channel, pause)
		called, _ = b.wakeup.calls(waiter)
	}
	if b.wakeup.freedAfter(channel, h.Now) {
		return nil
	}
	select {
	case <-called:
		return nil
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

const freeChannel = "pawl:free:"

func isFreeChannel(name string) bool { return strings.HasPrefix(name, freeChannel) }

// pauseFor returns how long c may wait uncalled, as one of so many waiters. It is listening
// if a call would reach it.
func pauseFor(c driver.Claim, h *driver.HeldError, listening bool, waiting int64) time.Duration {
	pause, sharedPause := maxPoll, time.Duration(waiting)*time.Second/maxPolls
	if !listening || h.Holder.Foreign && h.Place <= 1 {
		pause = min(maxPoll, max(poll, sharedPause))
	}
	// A holder that has died calls nobody, nor does the first in the queue.
	if h.Left >= 0 && h.Place <= 2 {
		pause = min(pause, h.Left+time.Millisecond) // the store rounds down
	}
	// A process that dies can leave many waiters in a row, and only a request calls or removes them.
	switch keyIsFree := !h.Holder.Held && h.Holder.ID != ""; {
	case keyIsFree && h.Place <= nearFront:
		pause = min(pause, max(callTime+time.Millisecond, sharedPause))
	case keyIsFree && h.Place <= farFromFront:
		pause = min(pause, max(2*callTime, sharedPause))
	}
	if c.Queue {
		pause = min(pause, c.TTL/3) // its place ends with the TTL
	}
	return pause
}
