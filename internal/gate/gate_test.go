package gate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAFewPassForEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		enter := func(key string, patience time.Duration) bool {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			leave, ok := g.Enter(ctx, key)
			if ok {
				time.AfterFunc(time.Minute, leave)
			}
			return ok
		}
		for i := range width + 1 {
			if got := enter("k", time.Second); got != (i < width) {
				t.Errorf("number %d has passed: %v", i+1, got)
			}
		}
		if !enter("other", time.Second) || !enter("k", time.Hour) {
			t.Error("the gate is shut for another key, or after the first have left")
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if len(g.lanes) != 0 {
			t.Errorf("%d lanes are left, want none", len(g.lanes))
		}
	})
}
