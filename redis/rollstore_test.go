package redis_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis"
)

// A scriptedMaster answers the scripts of the roll as the test tells it to, and grants every lock.
type scriptedMaster struct {
	fakeNode
	mu      sync.Mutex
	id      string
	until   time.Time     // the end of its pause
	left    time.Duration // what left.lua reports for each lease
	reports []string      // of each check-in with a master that the client did not know
	sent    []string      // the names of the scripts
	lacks   bool          // renewals find their lease gone
	deaf    bool          // beats and greetings fail
	during  func()        // runs once, before the reply to an acquire
}

func (m *scriptedMaster) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *scriptedMaster) EvalSHA(_ context.Context, sha string, keys []string, args ...any) (any, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name, now := "", time.Now().UnixMicro()
	for script, sum := range redis.ScriptSums() {
		if sum == sha {
			name = script
		}
	}
	m.sent = append(m.sent, name)
	if m.deaf && (name == "greet.lua" || name == "beat.lua") {
		return nil, io.ErrUnexpectedEOF
	}
	switch name {
	case "greet.lua":
		if len(keys) > 2 {
			return []any{[]any{now}, m.greet(now, args)}, nil
		}
		return m.greet(now, args), nil
	case "beat.lua":
		return map[bool]int64{true: now}[args[0] == m.id], nil
	case "left.lua":
		return []any{m.id, m.left.Milliseconds()}, nil
	case "renew.lua":
		if m.lacks {
			return []any{int64(-1), now, "deleted"}, nil
		}
		return now, nil
	case "take.lua", "leave.lua":
		return int64(0), nil
	case "acquire.lua":
		if args[10] != m.id {
			return []any{int64(-5), now, m.id}, nil
		}
		if during := m.during; during != nil {
			m.during = nil
			m.mu.Unlock()
			during()
			m.mu.Lock()
		}
		return []any{int64(1), now, now, int64(1)}, nil
	}
	return []any{int64(1), now}, nil
}

func (m *scriptedMaster) greet(now int64, args []any) []any {
	master, known, checked := m.id+":1", args[0], args[6]
	if known != "" && known != master {
		if checked != master {
			return []any{int64(2), now, master, int64(1), int64(0)}
		}
		m.reports = append(m.reports, args[7].(string))
	}
	if ends := m.until.UnixMicro(); ends > now {
		return []any{int64(1), now, master, m.id, now, ends, ends, "grace"}
	}
	return []any{int64(1), now, master, m.id, now, int64(0), int64(0), ""}
}

func withScriptedMaster(t *testing.T, test func(*testing.T, *scriptedMaster, driver.Backend)) {
	synctest.Test(t, func(t *testing.T) {
		m := &scriptedMaster{id: "a"}
		b, err := redis.New(m, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		test(t, m, b)
	})
}

func TestACheckInReportsWhatTheLastBeatDoesNotCover(t *testing.T) {
	for _, test := range []struct {
		name        string
		age, left   time.Duration
		want        string
		wantLookups int
	}{
		{"a lease that is gone", 100 * time.Millisecond, 0, "lost", 1},
		{"a lease that is too short", 100 * time.Millisecond, 50 * time.Second, "lost", 1},
		{"a lease that has survived", 100 * time.Millisecond, time.Minute, "", 1},
		{"a lease from before the last beat", 600 * time.Millisecond, 0, "", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
				if _, err := b.Acquire(t.Context(), mutex()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(test.age)
				m.change(func() { m.id, m.left = "b", test.left })
				time.Sleep(time.Second)
				m.change(func() {
					lookups := len(slices.DeleteFunc(m.sent, func(name string) bool { return name != "left.lua" }))
					if !slices.Equal(m.reports, []string{test.want}) || lookups != test.wantLookups {
						t.Errorf("got the reports %q after %d lookups, want %q after %d", m.reports, lookups, test.want, test.wantLookups)
					}
				})
			})
		})
	}
}

func TestAGrantOfTheOldMasterThatArrivesAfterTheCheckInIsNotReported(t *testing.T) {
	withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
		m.during = func() {
			m.change(func() { m.id, m.until = "b", time.Now().Add(time.Minute) })
			time.Sleep(time.Second)
		}
		if _, err := b.Acquire(t.Context(), mutex()); err == nil || errors.Is(err, driver.ErrRefused) {
			t.Errorf("got %v, want an error that leaves the outcome open", err)
		}
	})
}

func TestASignOffReportsTheLossOfADetachedLease(t *testing.T) {
	withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
		c, err := pawl.New(b, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		lease, err := c.Mutex("k").TryAcquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := lease.Detach(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.change(func() { m.id = "b" })
		c.Close()
		m.change(func() {
			if want := []string{"lost"}; !slices.Equal(m.reports, want) {
				t.Errorf("got the reports %q, want %q", m.reports, want)
			}
		})
	})
}

func TestALoserStaysOnTheRollThoughItLearnsOfThePauseLate(t *testing.T) {
	withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
		c := mutex()
		g, err := b.Acquire(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		m.change(func() { m.id, m.until, m.lacks, m.deaf = "b", time.Now().Add(time.Minute), true, true })
		time.Sleep(time.Millisecond)
		c.Grant = g
		if _, err := b.Renew(t.Context(), c); !errors.Is(err, driver.ErrLost) {
			t.Fatalf("got %v, want a loss", err)
		}
		time.Sleep(5 * time.Second)
		m.change(func() { m.deaf = false })
		time.Sleep(5 * time.Second)
		m.change(func() { m.sent = nil })
		time.Sleep(time.Second)
		m.change(func() {
			if len(m.sent) == 0 {
				t.Error("got no beat during the pause, want the client on the roll")
			}
		})
	})
}

func TestAnIdleClientSignsOffAndSendsNothing(t *testing.T) {
	withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
		c := mutex()
		if _, err := b.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		if err := b.Release(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		m.change(func() {
			want := []string{"greet.lua", "take.lua", "acquire.lua", "release.lua", "beat.lua", "beat.lua", "beat.lua", "greet.lua"}
			if !slices.Equal(m.sent, want) {
				t.Errorf("got %q, want %q", m.sent, want)
			}
		})
	})
}

func TestALongLeaseIsRenewedEvery20Seconds(t *testing.T) {
	withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
		c, err := pawl.New(b, &pawl.Options{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		lease, err := c.Mutex("k").TryAcquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		m.change(func() { m.lacks = true })
		time.Sleep(21 * time.Second)
		if err := lease.Check(0); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want the loss that a renewal has found", err)
		}
	})
}

func TestWhoWaitsForAPause(t *testing.T) {
	try := func(ctx context.Context, c *pawl.Client) error {
		_, err := c.Mutex("k").TryAcquire(ctx)
		return err
	}
	shortWait := func(ctx context.Context, c *pawl.Client) error {
		return c.With(pawl.Options{Wait: time.Second}).Mutex("k").Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
	}
	shortContext := func(ctx context.Context, c *pawl.Client) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return shortWait(ctx, c)
	}
	once := func(ctx context.Context, c *pawl.Client) error {
		_, err := c.Once("k", time.Hour).Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
		return err
	}
	const grace, full = 1500 * time.Millisecond, 41 * time.Second
	for _, test := range []struct {
		name        string
		call        func(context.Context, *pawl.Client) error
		pause, want time.Duration
	}{
		{"a try waits for the grace", try, grace, grace},
		{"a try fails at once in a full pause", try, full, 0},
		{"a short wait outlasts the grace", shortWait, grace, grace},
		{"a short wait ends in a full pause", shortWait, full, time.Second},
		{"the caller's context ends any wait", shortContext, grace, time.Second},
		{"a once waits for a full pause", once, full, full},
	} {
		t.Run(test.name, func(t *testing.T) {
			withScriptedMaster(t, func(t *testing.T, m *scriptedMaster, b driver.Backend) {
				c, err := pawl.New(b, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				began := time.Now()
				m.until = began.Add(test.pause)
				err = test.call(t.Context(), c)
				took := time.Since(began)
				_, paused := errors.AsType[*redis.QuarantineError](err)
				if paused != (test.want < test.pause) || took < test.want || took > test.want+150*time.Millisecond {
					t.Errorf("got %v after %v, want the call to end after %v", err, took, test.want)
				}
			})
		})
	}
}
