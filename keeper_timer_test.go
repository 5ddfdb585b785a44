package pawl

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A run of the keeper may block, for example on a claim's mutex. Meanwhile each finished renewal sets
// the timer, and each firing starts a goroutine. An overdue claim must still start only one run.
func TestAnOverdueClaimStartsOneRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(memory.New(nil), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var runs atomic.Int64
		kp := &keeper{
			shared: c.shared, at: never,
			claims: claimHeap{{client: c, keeperEntry: keeperEntry{due: c.now().At}}},
			timer:  time.AfterFunc(time.Hour, func() { runs.Add(1) }),
		}
		for range 10 {
			time.Sleep(time.Millisecond)
			kp.setTimer()
			synctest.Wait()
		}
		if got := runs.Load(); got != 1 {
			t.Errorf("got %d runs, want 1", got)
		}
	})
}
