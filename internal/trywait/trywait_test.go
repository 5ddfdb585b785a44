package trywait

import (
	"context"
	"testing"
	"time"
)

func TestADeadWaiterIsReportedBeforeTheDeadline(t *testing.T) {
	const usual, ms = 2 * time.Second, time.Millisecond
	began := time.Now()
	if got := Limit(t.Context(), began, usual); got != usual {
		t.Errorf("without a deadline: got %v, want %v", got, usual)
	}
	for timeout, want := range map[time.Duration]time.Duration{time.Minute: usual, 900 * ms: 600 * ms, 30 * ms: 250 * ms} {
		ctx, cancel := context.WithDeadline(t.Context(), began.Add(timeout))
		if got := Limit(ctx, began, usual); got != want {
			t.Errorf("with a timeout of %v: got %v, want %v", timeout, got, want)
		}
		cancel()
	}
}
