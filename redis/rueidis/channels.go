package rueidis

import (
	"sync"

	"github.com/redis/rueidis"
)

// maxChannels limits the channels in one SUBSCRIBE or UNSUBSCRIBE command.
const maxChannels = 500

// channelChanges queues the commands of a subscription. Consecutive changes of one kind share a
// command, because each command takes a round trip, and thousands of waits can end together.
type channelChanges struct {
	ready chan struct{} // capacity 1; receive from it before each call of next

	mu    sync.Mutex
	queue []channelChange // guarded by mu
}

type channelChange struct {
	subscribe bool
	channels  []string
}

func (c *channelChanges) add(channel string, subscribe bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		c.ready <- struct{}{}
	} else if last := &c.queue[len(c.queue)-1]; last.subscribe == subscribe && len(last.channels) < maxChannels {
		last.channels = append(last.channels, channel)
		return
	}
	c.queue = append(c.queue, channelChange{subscribe, []string{channel}})
}

// next removes the first command from the queue.
func (c *channelChanges) next(client rueidis.CoreClient) rueidis.Completed {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := c.queue[0]
	if c.queue = c.queue[1:]; len(c.queue) > 0 {
		c.ready <- struct{}{}
	}
	if first.subscribe {
		return client.B().Subscribe().Channel(first.channels...).Build()
	}
	return client.B().Unsubscribe().Channel(first.channels...).Build()
}
