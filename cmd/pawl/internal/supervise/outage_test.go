package supervise

import (
	"context"
	"io"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// survives reports whether a lease, and a command under it, survive an outage in which each request
// fails after delay. The outage begins just before a renewal that is as late as jitter can make it.
func survives(t *testing.T, ttl, outage, delay time.Duration) (lease, command bool) {
	synctest.Test(t, func(t *testing.T) {
		timing, err := Fit(ttl, 0, false)
		if err != nil {
			t.Fatal(err)
		}
		renewal := timing.RenewEvery * 11 / 10
		back := time.Now().Add(renewal + outage)
		store := &backendtest.Faulty{Backend: memory.New(nil), Before: func(_ context.Context, op backendtest.Op) error {
			if op != backendtest.Renew || time.Now().After(back) {
				return nil
			}
			time.Sleep(delay)
			return io.EOF
		}}
		j := Job{Printer: printer(t), Argv: []string{"worker"}, Timing: timing, OnLost: "kill"}
		client, err := pawl.New(store, &pawl.Options{TTL: ttl, RenewEvery: renewal})
		if err != nil {
			t.Fatal(err)
		}
		defer time.Sleep(2 * ttl) // for the requests that hang
		defer client.Close()
		l, err := client.Mutex("k").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		j.leases, command = &Locks{pawl.MultiLease{l}, store, "mem://", ttl}, true
		for end := time.Now().Add(ttl); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			command = command && j.mayGoOn()
		}
		lease = l.Valid()
	})
	return lease, command
}

func TestHoldersSurviveTheOutagesOfTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/stores/README.md")
	rows := regexp.MustCompile(`(?m)^\| (\d+) s \| (\d+) s \| (\d+) s \| (\d+) s \| (\d+) s \|$`).FindAllStringSubmatch(string(page), -1)
	if len(rows) != 3 {
		t.Fatalf("got the rows %q and %v, want three", rows, err)
	}
	for _, row := range rows {
		cell := func(i int) time.Duration {
			d, _ := time.ParseDuration(row[i] + "s") // digits
			return d
		}
		ttl := cell(1)
		check := func(forLease, forCommand, delay time.Duration) {
			if lease, _ := survives(t, ttl, forLease, delay); !lease {
				t.Errorf("TTL %v, failures after %v: got the lease lost in an outage of %v", ttl, delay, forLease)
			}
			if _, command := survives(t, ttl, forCommand, delay); !command {
				t.Errorf("TTL %v, failures after %v: got the command stopped in an outage of %v", ttl, delay, forCommand)
			}
		}
		check(cell(2), cell(3), 0)
		check(cell(4), cell(5), ttl)
		for delay := ttl / 100; delay < ttl/5; delay += ttl / 100 {
			check(cell(4), cell(5), delay)
		}
		if lease, command := survives(t, ttl, cell(2)+ttl/15, 0); lease || command {
			t.Errorf("TTL %v: got a holder after a longer outage, want the table close to the limit", ttl)
		}
	}
}
