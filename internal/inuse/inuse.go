// Package inuse retries file operations that fail on Windows while another process, such as a
// virus scanner, has the file open.
package inuse

import (
	"context"
	"fmt"
	"time"
)

// Retry calls op, and repeats it for up to [Timeout] while the file may be in use. If ctx is
// cancelled first, the error also wraps its cause. Retry always calls op at least once.
func Retry(ctx context.Context, op func() error) error {
	for began := time.Now(); ; {
		err := op()
		if !maybeInUse(err) || time.Since(began) >= Timeout {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
