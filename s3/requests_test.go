package s3_test

import (
	"context"
	"fmt"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/s3api"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func newClient(t *testing.T, server *s3test.Server) *pawl.Client {
	t.Helper()
	c, err := pawl.New(connect(t, server), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// docs/reference/performance.md has these counts.
func TestRequestsForAFreeKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(s3test.Server)
		for i := range 256 {
			server.Set(fmt.Sprint("probes/", i), s3api.ProbeMark+"}")
		}
		server.Requests()
		c := newClient(t, server)
		for _, step := range []struct {
			what, key  string
			after      time.Duration
			gets, puts int
		}{
			{"the first lock of a process", "a", 0, 3, 5},
			{"the same key again", "a", 0, 0, 2},
			{"after a second", "a", time.Second, 0, 2},
			{"after an hour", "a", time.Hour, 1, 2},
			{"another key", "b", 0, 1, 2},
		} {
			time.Sleep(step.after)
			if err := c.Mutex(step.key).Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil }); err != nil {
				t.Fatal(err)
			}
			if gets, puts := server.Requests(); gets != step.gets || puts != step.puts {
				t.Errorf("%s: got %d reads and %d writes, want %d and %d", step.what, gets, puts, step.gets, step.puts)
			}
		}
	})
}

// Waiters poll at random intervals, so the hourly counts may differ from docs/stores/s3.md by 10%.
func TestTheDocumentedMonthlyCostMatchesTheRequests(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	page, err := os.ReadFile("../docs/stores/s3.md")
	if err != nil {
		t.Fatal(err)
	}
	for load, waiters := range map[string]int{"one holder": 0, "and two waiters": 2, "and ten waiters": 10} {
		inVirtualTime(t, load, func(t *testing.T) {
			server := new(s3test.Server)
			if _, err := newClient(t, server).Mutex("k").Acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var all sync.WaitGroup
			defer all.Wait()
			defer cancel()
			for range waiters {
				lock := newClient(t, server).Mutex("k")
				all.Go(func() { lock.Acquire(ctx) })
				time.Sleep(700 * time.Millisecond)
			}
			time.Sleep(time.Minute)
			server.Requests()
			measured := time.Hour / time.Duration(1+waiters/2) // long enough for the counts to vary by only about 1%
			time.Sleep(measured)
			gets, puts := server.Requests()
			reads, writes := float64(gets)*time.Hour.Seconds()/measured.Seconds(), float64(puts)*time.Hour.Seconds()/measured.Seconds()
			want := []float64{reads, writes, 30 * 24 * (reads*0.0004 + writes*0.005) / 1000}
			t.Logf("reads, writes and dollars: %.2f", want)
			row := regexp.MustCompile(`\| ` + load + ` \| ([\d,]+) \| ([\d,]+) \| \$([\d.]+) \|`).FindStringSubmatch(string(page))
			if row == nil {
				t.Fatalf("the page has no row for %q: want %.2f", load, want)
			}
			for i, text := range row[1:] {
				if got, _ := strconv.ParseFloat(strings.ReplaceAll(text, ",", ""), 64); math.Abs(got-want[i]) > want[i]/10 {
					t.Errorf("%s: got %q on the page, want %.2f", load, row[1:], want)
				}
			}
		})
	}
}
