package listing

import (
	"context"
	"encoding/json"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func hold(t *testing.T, b driver.Backend, key string) *pawl.Lease {
	t.Helper()
	client, err := pawl.New(b, &pawl.Options{Label: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	lease, err := client.Mutex(key).Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestTheLimitCutsTheSortedList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		s := Survey{Backend: memory.New(nil), Out: &out}
		for _, key := range []string{"other", "job/b", "job/a"} {
			hold(t, s.Backend, key)
			time.Sleep(time.Second)
		}
		err := s.List(Query{Prefix: "job/", Order: "age", Limit: 1})
		if lines := strings.Split(out.String(), "\n"); err != nil || len(lines) != 4 || !strings.HasPrefix(lines[1], "job/b  ann ") || lines[2] != "and 1 more (--limit)" {
			t.Errorf("got %q, %v, want job/b and one more", lines, err)
		}
	})
}

func TestWatchTellsEachChangeOnceAndEscapesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		s := Survey{Backend: memory.New(nil), Out: &out}
		lease := hold(t, s.Backend, "k\u202e")
		time.AfterFunc(2500*time.Millisecond, func() { lease.Release(t.Context()) })
		ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
		defer cancel()
		if err := s.Watch([]string{"", "k"}, time.Second, true, ctx.Done()); err != nil {
			t.Fatal(err)
		}
		var got []string
		for line := range strings.Lines(out.String()) {
			var e watchEvent
			if err := json.Unmarshal([]byte(line), &e); err != nil || strings.Contains(line, "\u202e") {
				t.Errorf("got %q, %v, want JSON that is safe on a terminal", line, err)
			}
			got = append(got, e.Event)
		}
		if want := []string{"resync", "held", "freed"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// The round trips for all locks add up to more than the timeout of one request.
func TestADistantStoreWithManyLocksIsSurveyed(t *testing.T) {
	const locks = 80
	for name, survey := range map[string]func(Survey) error{
		"ls by waiters": func(s Survey) error { return s.List(Query{Order: "waiters", Limit: locks}) },
		"watch": func(s Survey) error {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			return s.Watch([]string{""}, time.Minute, false, ctx.Done())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near := memory.New(nil)
				for i := range locks {
					hold(t, near, "job/"+strconv.Itoa(i))
				}
				distant := &backendtest.Faulty{Backend: near, Before: func(ctx context.Context, _ backendtest.Op) error {
					time.Sleep(90 * time.Millisecond)
					return ctx.Err()
				}}

				var out strings.Builder
				if err := survey(Survey{Backend: distant, Out: &out}); err != nil {
					t.Fatal(err)
				}
				shown := map[string]bool{}
				for _, key := range regexp.MustCompile(`job/\d+`).FindAllString(out.String(), -1) {
					shown[key] = true
				}
				if len(shown) != locks {
					t.Errorf("got %d locks, want %d", len(shown), locks)
				}
			})
		})
	}
}

// A slowList needs a tenth of a second for each holder, and records when each listing begins.
type slowList struct {
	driver.Backend
	began chan time.Time
}

func (s slowList) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		s.began <- time.Now()
		for h, err := range s.Backend.List(ctx, prefix) {
			time.Sleep(100 * time.Millisecond)
			if !yield(h, err) {
				return
			}
		}
	}
}

// timedLines records when each line is written.
type timedLines struct{ at []time.Time }

func (l *timedLines) Write(line []byte) (int, error) {
	l.at = append(l.at, time.Now())
	return len(line), nil
}

func TestWatchPrintsDuringASlowPassAndRestsAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const locks = 50
		store, out := slowList{memory.New(nil), make(chan time.Time, 10)}, new(timedLines)
		for i := range locks {
			hold(t, store, strconv.Itoa(i))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 17*time.Second)
		defer cancel()
		if err := (Survey{Backend: store, Out: out}).Watch([]string{""}, time.Second, false, ctx.Done()); err != nil {
			t.Fatal(err)
		}

		first, second := <-store.began, <-store.began
		if got := second.Sub(first); got != 10*time.Second {
			t.Errorf("got the second pass after %v, want 5s for the first, and 5s of rest", got)
		}
		if len(out.at) != 1+locks {
			t.Fatalf("got %d lines, want resync, and each lock once", len(out.at))
		}
		if got := out.at[1].Sub(first); got != slowPass {
			t.Errorf("got the first lock after %v, want %v", got, slowPass)
		}
	})
}

func TestTablesFitTheTerminal(t *testing.T) {
	const table = "LOCK  HOLDER\na     1\nb     2\nc     3\nd     4\n"
	for _, test := range []struct {
		rows, columns int
		want          string
	}{
		{0, 0, table},
		{8, 12, table},
		{7, 12, "LOCK  HOLDER\na     1\nb     2\nc     3\nand 1 more\n"},
		{1, 4, "LOCK\na   \nand \n"},
	} {
		if got := fit(table, test.rows, test.columns); got != test.want {
			t.Errorf("%d rows and %d columns: got %q, want %q", test.rows, test.columns, got, test.want)
		}
	}
}
