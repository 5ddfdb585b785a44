package serve

import (
	"fmt"
	"net/http"
	"time"
)

// Limits on the number of concurrent long-running requests per server.
const (
	maxStreams = 2000
	maxWaiters = 10000
)

func tooMany(limit int, what string) answer {
	return failure(http.StatusServiceUnavailable, fmt.Sprintf("this server has reached its limit of %d %s: use another server, or try again", limit, what))
}

// At most maxTurns long lock lists are written to HTTP clients concurrently. If a thousand event
// streams each wrote a long list at the same time, renewals would have to wait behind them for a
// CPU.
const (
	longList = 64 << 10 // a list of at least this many bytes counts as long
	maxTurns = 4
	turnTime = 20 * time.Millisecond // a write frees its slot after this long even if it is unfinished, so that a slow client blocks nobody
)

// turn waits for one of the maxTurns write slots if v is a long list, and otherwise returns
// immediately. The caller must call done after it has written v.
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
