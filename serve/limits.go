package serve

import (
	"fmt"
	"net/http"
	"time"
)

// How many requests that take long a server answers at once.
const (
	maxStreams = 2000
	maxWaiters = 10000
)

func tooMany(limit int, what string) answer {
	return failure(http.StatusServiceUnavailable, fmt.Sprintf("this server has reached its limit of %d %s: use another server, or try again", limit, what))
}

// Long lists are sent in turns. If a thousand streams wrote at once, a renewal would wait for
// a processor behind all of them.
const (
	longList = 64 << 10 // bytes
	maxTurns = 4
	turnTime = 20 * time.Millisecond // then the next begins, so a slow viewer holds up nobody
)

// turn waits until v may be sent. The caller calls done when it has sent it.
func (h *Handler) turn(v view) (done func()) {
	size := 0
	for _, s := range v {
		size += len(s.encoded())
	}
	if size < longList {
		return func() {}
	}
	h.turns <- struct{}{}
	timer := time.AfterFunc(turnTime, func() { <-h.turns })
	return func() {
		if timer.Stop() {
			<-h.turns
		}
	}
}
