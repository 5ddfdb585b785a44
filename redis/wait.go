package redis

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/redisname"
)

// The server notifies a waiter when its turn comes. These constants control how often a waiter
// polls if no notification arrives.
const (
	// poll is the interval for a waiter that can't expect a notification: either the subscription is
	// down, or the waiter is next after another program's lock. A waiter also polls this soon after
	// it learns that a waiter ahead of it was notified (callNext), so that it takes over quickly if
	// that waiter is dead (see callTime).
	poll = 400 * time.Millisecond

	// maxPolls is the budget of polls per second that all waiters of a backend share.
	maxPolls = 500

	// maxPoll is the longest interval. Every waiter polls, because a notification can be lost.
	maxPoll = 5 * time.Second

	// callTime is how long a notified waiter has to respond before it loses its place. It must
	// match prelude.lua.
	callTime = time.Second

	// While only other waiters block them, the first nearFront waiters poll about once a second, in
	// case the head of the queue has died. Those up to position farFromFront poll half as often.
	nearFront    = 32
	farFromFront = 512
)

// channel returns the Pub/Sub channel on which the server notifies client about k. On a single
// server, a client has one channel for all keys. In a cluster it has one per hash tag, on the
// server that owns the keys.
func (b *backend) channel(client string, k keys) string {
	if !b.sharded {
		return wakeChannel + client
	}
	start, end, _ := redisname.HashTag(k.line)
	return wakeChannel + "{" + k.line[start:end] + "}:" + client
}

// channelField returns the channel name to store in a waiter's record. In a cluster it has the
// placeholder {}, which the scripts replace with the hash tag: a tag may contain spaces, and
// records are space-separated.
func (b *backend) channelField(client string) string {
	if !b.sharded {
		return wakeChannel + client
	}
	return wakeChannel + "{}:" + client
}

const wakeChannel = "pawl:wake:"

// Wait implements driver.Backend. It returns when the claim is notified, or when the blocking claim
// expires. It also returns periodically, so that the next Acquire renews the claim's place in the
// queue.
func (b *backend) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	began, waiting := time.Now(), b.waiting.Add(1)
	defer b.waiting.Add(-1)
	if !c.Queue && strings.Contains(c.ID, "~") && !b.sharded {
		return b.waitUntilFree(ctx, c, h, pauseFor(c, h, false, waiting))
	}
	b.wakeup.notePosition(c.ID, h)
	called, listening := b.wakeup.calls(c.ID)
	pause := pauseFor(c, h, listening, waiting)
	if !listening {
		// The subscription was not confirmed when the Acquire was sent, so a notification may have
		// been missed. Subscribe, and return on confirmation, so that the caller retries.
		if c.Queue {
			if id, ok := driver.ParseID(c.ID); ok && b.wakeup.listen(ctx, c.Lifetime, b.channel(id.Client, b.names.of(c.Key)), pause) {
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

// waitUntilFree is Wait for a quorum's claims, which are not queued. Instead, each release is
// broadcast to all subscribers. A release that happened before the subscription was confirmed is
// found by the next poll.
func (b *backend) waitUntilFree(ctx context.Context, c driver.Claim, h *driver.HeldError, pause time.Duration) error {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	channel := freeChannel + b.names.lock(c.Key)
	waiter := fmt.Sprintf("%s#%d", channel, b.waiters.Add(1)) // a unique name, because concurrent calls may have the same claim ID
	defer b.wakeup.forget(waiter)
	b.wakeup.expect(waiter, channel, pause)
	called, listening := b.wakeup.calls(waiter)
	if !listening && b.wakeup.listen(ctx, c.Lifetime, channel, pause) {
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

// pauseFor returns how long c waits for a notification before it polls. listening says whether a
// notification would reach c, and waiting is the number of waiters on this backend.
func pauseFor(c driver.Claim, h *driver.HeldError, listening bool, waiting int64) time.Duration {
	pause, sharedPause := maxPoll, time.Duration(waiting)*time.Second/maxPolls
	nextAfterForeign := h.Holder.Foreign && h.Place <= 1 // another program's release notifies nobody
	if !listening || nextAfterForeign {
		pause = min(maxPoll, max(poll, sharedPause))
	}
	// No notification comes if the holder or the first waiter has crashed, so poll when the blocking
	// claim expires.
	if h.Left >= 0 && h.Place <= 2 {
		pause = min(pause, h.Left+time.Millisecond) // add a millisecond, because the server rounds the remaining time down
	}
	// One request removes a limited number of expired claims. The script reports 0 if more remain.
	if h.Left == 0 {
		pause = time.Millisecond
	}
	// A crashed process can leave many consecutive waiters in the queue. The server notifies or
	// removes them only while it handles a request, so live waiters must poll.
	switch keyIsFree := !h.Holder.Held && h.Holder.ID != ""; {
	case keyIsFree && h.Place <= nearFront:
		pause = min(pause, max(callTime+time.Millisecond, sharedPause))
	case keyIsFree && h.Place <= farFromFront:
		pause = min(pause, max(2*callTime, sharedPause))
	}
	if c.Queue {
		pause = min(pause, c.TTL/3) // the place in the queue expires unless it is renewed within the TTL
	}
	return pause
}
