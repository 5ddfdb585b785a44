//go:build race

package synctest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With testing/synctest in place of this package, the test crashes.
func TestGoroutinesMayFireTimersAtOnce(t *testing.T) {
	for range 200 {
		Test(t, func(t *testing.T) {
			start := time.Now()
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() {
					for range 200 {
						<-time.After(0)
					}
				})
			}
			wg.Wait()
			fired := make(chan time.Duration)
			time.AfterFunc(time.Second, func() { fired <- time.Since(start) })
			if got := <-fired; got != time.Second {
				t.Errorf("got a timer after %v, want 1s", got)
			}
		})
	}
}

func TestTheProcessorsComeBackAfterTheLastBubble(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	want := func(when string, n int) {
		if got := runtime.GOMAXPROCS(0); got != n {
			t.Errorf("%s: got %d processors, want %d", when, got, n)
		}
	}
	endFirst, endSecond := limitProcessors(), limitProcessors()
	endFirst()
	want("while the second bubble runs", 1)
	endSecond()
	want("after both", 3)
}
