package waiting

import (
	"context"
	"errors"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/storeurl"
)

// With one processor, watch usually gets the signal only after the acquire has returned.
func TestAStopSignalThatArrivesWithTheGrantIsNotLost(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for range 20 {
		signals := make(chan os.Signal, 1)
		observer := &pawl.Observer{Acquired: func(context.Context, *pawl.Lease, time.Duration, int) { signals <- os.Interrupt }}
		r := Request{Keys: []string{"k"}, Wait: Forever, Options: pawl.Options{Observer: observer}}
		if _, _, err := Acquire(memory.New(nil), &storeurl.URL{Scheme: "mem"}, r, signals); !errors.Is(err, Stopped{os.Interrupt}) {
			t.Fatalf("got %v, want the signal", err)
		}
	}
}
