package synctest

import (
	"runtime"
	"sync"

	"github.com/pawlock/pawl/internal/testkit/race"
)

// limit is process-wide state, like GOMAXPROCS.
var limit struct {
	sync.Mutex
	bubbles    int // the number of running bubbles
	processors int // GOMAXPROCS before the first of them began
}

// limitProcessors sets GOMAXPROCS to 1 until each caller has called restore, under the race detector.
func limitProcessors() (restore func()) {
	if !race.Enabled {
		return func() {}
	}
	limit.Lock()
	defer limit.Unlock()
	if limit.bubbles++; limit.bubbles == 1 {
		limit.processors = runtime.GOMAXPROCS(1)
	}
	return func() {
		limit.Lock()
		defer limit.Unlock()
		if limit.bubbles--; limit.bubbles == 0 {
			runtime.GOMAXPROCS(limit.processors)
		}
	}
}
