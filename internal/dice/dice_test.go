package dice_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/dice"
)

func TestNUsesTheRandomSourceOfTheContext(t *testing.T) {
	next := uint64(41)
	ctx := dice.With(t.Context(), func() uint64 { next++; return next })
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if a, b := dice.N(ctx, 10*time.Nanosecond), dice.N(ctx, time.Hour); a != 2 || b != 43 {
		t.Errorf("got %d and %d, want 2 and 43", a, b)
	}
}

func TestNReturnsEveryValueInItsRange(t *testing.T) {
	seen := make(map[time.Duration]bool)
	for range 1000 {
		n := dice.N(t.Context(), 3*time.Nanosecond)
		if n < 0 || n > 2 {
			t.Fatalf("got %d, want 0 to 2", n)
		}
		seen[n] = true
	}
	if len(seen) != 3 {
		t.Errorf("got %d sides in 1000 throws, want 3", len(seen))
	}
}
