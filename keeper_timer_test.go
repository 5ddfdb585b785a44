package pawl

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A run of the keeper may stand still, for example at the mutex of a claim. Meanwhile each renewal
// that ends sets the timer, and each time the timer fires it starts a goroutine.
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
			claims: claimHeap{{client: c, due: c.now().At}},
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
