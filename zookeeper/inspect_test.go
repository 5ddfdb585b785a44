package zookeeper

import (
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func TestListReadsKeysConcurrentlyAndDelaysNoRenewal(t *testing.T) {
	const keys = 5
	r := newRig(t, SharedServer(t))
	var held driver.Claim
	for i := range keys {
		held = r.take(r.claim(strconv.Itoa(i), 1))
	}
	var reads atomic.Int32
	resume := make(chan struct{})
	for range keys {
		r.before("children-key", func() {
			reads.Add(1)
			select {
			case <-resume:
			case <-t.Context().Done():
			}
		})
	}
	listed := make(chan int, 1)
	go func() {
		n := 0
		for _, err := range r.List(t.Context(), "") {
			if err == nil {
				n++
			}
		}
		listed <- n
	}()

	polltest.Until(t, "all keys are being read", func() bool { return reads.Load() == keys })
	r.renews(held)
	close(resume)
	if got := <-listed; got != keys {
		t.Errorf("got %d holders, want %d", got, keys)
	}
}
