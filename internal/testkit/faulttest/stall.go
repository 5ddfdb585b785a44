package faulttest

import (
	"context"
	"slices"
)

// A stall is a request or a response that is paused while its backend waits for it.
type stall struct {
	fault fault
	ctx   context.Context // done when the stall ends
	end   context.CancelFunc
}

// stall tells the balancer to abandon the call, and blocks until a later call is granted or the step
// ends. The later call may have to wait for this one, so the stall lasts at most stallLimit.
func (in *Injector) stall(f fault, name string) {
	ctx, end := context.WithTimeout(context.Background(), stallLimit)
	defer end()
	in.change(func() { in.stalling = append(in.stalling, stall{f, ctx, end}) })
	in.withhold(afterGrant, end)
	select {
	case in.stalled <- struct{}{}:
	case <-ctx.Done():
	}
	<-ctx.Done()
	in.logf("  the slow %s goes on", name)
}

// stalls reports whether a stall from one of the faults is in progress.
func (in *Injector) stalls(faults ...fault) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.ContainsFunc(in.stalling, func(s stall) bool { return s.ctx.Err() == nil && slices.Contains(faults, s.fault) })
}

func (in *Injector) endStalls() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, s := range in.stalling {
		s.end()
	}
}
