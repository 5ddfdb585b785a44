package redis_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis"
)

func mutex() driver.Claim {
	return driver.Claim{Key: "k", ID: driver.NewIdentity("me").Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
}

// newBackend returns a backend without a roll, so that n gets only the requests of the test.
func newBackend(t *testing.T, n *fakeNode) driver.Backend {
	b, err := redis.New(n, &redis.Options{NoQuarantine: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func TestOptionsAreRefusedByName(t *testing.T) {
	for _, prefix := range []string{"\xff", "pawl.", "p", "pawl.line:", "{", "}", "a}b", "{}", "{a", "{a}{b}", "{a}}", "{{a}"} {
		_, err := redis.New(&fakeNode{}, &redis.Options{Prefix: prefix})
		var field *driver.FieldError
		if !errors.As(err, &field) || field.Field != "Prefix" {
			t.Errorf("New with the prefix %q: got %v, want a *FieldError that names Prefix", prefix, err)
		}
	}
	for _, prefix := range []string{"", "lock:", "{app}:", "a{b}c", "pawl", "%"} {
		_, err := redis.New(&fakeNode{}, &redis.Options{Prefix: prefix})
		if want := prefix == "pawl"; (err != nil) != want {
			t.Errorf("New with the prefix %q: got %v, want an error: %v", prefix, err, want)
		}
	}
	if _, err := redis.New(nil, nil); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("New without a node: got %v, want ErrInvalid", err)
	}
}

func TestErrorsDistinguishARefusalFromAnUnknownOutcome(t *testing.T) {
	dial := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", errors.New("connection refused"))}
	for _, test := range []struct {
		name string
		err  error
		want error // nil if the outcome is unknown
	}{
		{"read-only replica", serverError("READONLY You can't write against a read only replica."), driver.ErrRefused},
		{"loading", serverError("LOADING Redis is loading the dataset in memory"), driver.ErrRefused},
		{"master down", serverError("MASTERDOWN Link with MASTER is down"), driver.ErrRefused},
		{"slot moved", serverError("MOVED 1234 127.0.0.1:7001"), driver.ErrUnsupported},
		{"slot migrating", serverError("ASK 1234 127.0.0.1:7001"), driver.ErrRefused},
		{"slot rehashing", serverError("TRYAGAIN Multiple keys request during rehashing of slot"), driver.ErrRefused},
		{"cluster down", serverError("CLUSTERDOWN The cluster is down"), driver.ErrRefused},
		{"out of memory", serverError("OOM command not allowed when used memory > 'maxmemory'."), driver.ErrRefused},
		{"too few replicas", serverError("NOREPLICAS Not enough good replicas to write."), driver.ErrRefused},
		{"disk error", serverError("MISCONF Errors writing to the AOF file"), driver.ErrRefused},
		{"busy with a script", serverError("BUSY Redis is busy running a script."), driver.ErrRefused},
		{"no credentials", serverError("NOAUTH Authentication required."), driver.ErrRefused},
		{"wrong password", serverError("WRONGPASS invalid username-password pair"), driver.ErrRefused},
		{"script not permitted", serverError("NOPERM this user has no permissions to run the 'evalsha' command"), driver.ErrRefused},
		{"command in the script not permitted", serverError("NOPERM ACL failure in script: User locker has no permissions to run the 'pexpire' command"), nil},
		{"tokens exhausted", serverError("FENCEOVERFLOW the tokens of the key have run out"), driver.ErrRefused},
		{"SELECT on a cluster", serverError("ERR SELECT is not allowed in cluster mode"), driver.ErrUnsupported},
		{"no cluster", serverError("ERR This instance has cluster support disabled"), driver.ErrUnsupported},
		{"no such database", serverError("ERR DB index is out of range"), driver.ErrUnsupported},
		{"too many clients", serverError("ERR max number of clients reached"), driver.ErrRefused},
		{"no scripting", serverError("ERR unknown command 'EVALSHA'"), driver.ErrUnsupported},
		{"script does not compile", serverError("ERR Error compiling script (new function): user_script:1: unexpected symbol near '#'"), driver.ErrUnsupported},
		{"key of another type", serverError("WRONGTYPE Operation against a key holding the wrong kind of value"), driver.ErrInvalid},
		{"connection refused", dial, driver.ErrRefused},
		{"command in the script denied with ERR", serverError("ERR The user executing the script can't run this command or subcommand script: 0123"), nil},
		{"script has already written", serverError("UNKILLABLE Sorry the script already executed write commands"), nil},
		{"read timeout", &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}, nil},
		{"connection closed", io.EOF, nil},
		{"deadline exceeded", context.DeadlineExceeded, nil},
		{"error text that is not from the server", errors.New("READONLY says somebody who is not the server"), nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBackend(t, &fakeNode{evalSHA: func(context.Context, string, []string, []any) (any, error) { return nil, test.err }})
			c := mutex()
			_, errAcquire := b.Acquire(t.Context(), c)
			_, errRenew := b.Renew(t.Context(), c)
			_, errInspect := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
			errRelease := b.Release(t.Context(), c)
			errRevoke := b.Revoke(t.Context(), "k", c.ID, driver.Notice{})
			for call, err := range map[string]error{"Acquire": errAcquire, "Renew": errRenew, "Inspect": errInspect, "Release": errRelease, "Revoke": errRevoke} {
				var sentinels []error
				for _, s := range []error{driver.ErrRefused, driver.ErrUnsupported, driver.ErrInvalid, driver.ErrHeld, driver.ErrLost} {
					if errors.Is(err, s) {
						sentinels = append(sentinels, s)
					}
				}
				var want []error
				if test.want != nil {
					want = []error{test.want}
				}
				if !slices.Equal(sentinels, want) || !errors.Is(err, test.err) {
					t.Errorf("%s: got %v, which is %v, want %v and the original", call, err, sentinels, want)
				}
			}
		})
	}
}

func TestAForgottenScriptIsSentAgain(t *testing.T) {
	var sent []string
	b := newBackend(t, &fakeNode{
		evalSHA: func(_ context.Context, sha string, _ []string, _ []any) (any, error) {
			sent = append(sent, sha)
			return nil, serverError("NOSCRIPT No matching script. Please use EVAL.")
		},
		eval: func(_ context.Context, script string, _ []string, _ []any) (any, error) {
			name, _, _ := strings.Cut(strings.TrimPrefix(strings.SplitAfterN(script, "\n", 3)[1], "-- "), " ")
			sent = append(sent, name)
			return []any{int64(1), int64(1), int64(7), int64(1)}, nil
		},
	})
	g, err := b.Acquire(t.Context(), mutex())
	if want := []string{redis.ScriptSums()["acquire.lua"], "acquire.lua"}; err != nil || g.Token != 7 || !slices.Equal(sent, want) {
		t.Errorf("Acquire: got %+v, %v after %q, want token 7 after %q", g, err, sent, want)
	}
}

func TestARenewalOnANewServerTakesOneRoundTrip(t *testing.T) {
	var sent []string
	b := newBackend(t, &fakeNode{
		evalSHA: func(context.Context, string, []string, []any) (any, error) {
			if sent = append(sent, "name"); len(sent) == 1 {
				return nil, serverError("NOSCRIPT No matching script. Please use EVAL.")
			}
			return nil, io.EOF
		},
		eval: func(context.Context, string, []string, []any) (any, error) {
			sent = append(sent, "source")
			return nil, io.EOF
		},
	})
	c := mutex()
	b.Acquire(t.Context(), c)
	c.Grant.Token = 7
	for range 2 {
		b.Renew(t.Context(), c)
	}
	if want := []string{"name", "source", "source", "name"}; !slices.Equal(sent, want) {
		t.Errorf("got %q, want %q", sent, want)
	}
}

func TestAMalformedResponseIsAnError(t *testing.T) {
	now := int64(1_800_000_000_000_000)
	for _, answer := range []any{
		nil, "OK", int64(1), []any{}, []any{int64(1)}, []any{"1", now}, []any{int64(7), now},
		[]any{int64(1), now}, []any{int64(1), now, "7", int64(1)}, []any{int64(1), now, int64(7), int64(1), "f"},
		[]any{int64(0), now, int64(1)}, []any{int64(-1), now},
	} {
		b := newBackend(t, &fakeNode{evalSHA: func(context.Context, string, []string, []any) (any, error) { return answer, nil }})
		_, err := b.Acquire(t.Context(), mutex())
		if err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost) || errors.Is(err, driver.ErrRefused) {
			t.Errorf("Acquire that is answered %v: got %v, want an error that leaves the outcome open", answer, err)
		}
		_, err = b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
		if err == nil {
			t.Errorf("Inspect that is answered %v: got no error", answer)
		}
	}
}

// answering returns a node that responds to the initial rights.lua with the server's time, and to
// every other script with the result of acquire.
func answering(server func() time.Time, acquire func(now, deadline int64) []any) *fakeNode {
	return &fakeNode{evalSHA: func(_ context.Context, sha string, _ []string, args []any) (any, error) {
		now := server().UnixMicro()
		if sha == redis.ScriptSums()["rights.lua"] {
			return []any{now}, nil
		}
		return acquire(now, args[4].(int64)), nil
	}}
}

func TestEveryRequestHasItsDeadlineOnTheServersClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead := time.Hour
		var deadlines []int64
		b := newBackend(t, answering(func() time.Time {
			time.Sleep(10 * time.Millisecond)
			return time.Now().Add(ahead)
		}, func(now, deadline int64) []any {
			deadlines = append(deadlines, deadline)
			return []any{int64(1), now, int64(7), int64(1)}
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		deadline, _ := ctx.Deadline()
		for _, ctx := range []context.Context{ctx, ctx, t.Context()} {
			if _, err := b.Acquire(ctx, mutex()); err != nil {
				t.Fatal(err)
			}
		}
		want := []int64{deadline.Add(ahead).UnixMicro(), deadline.Add(ahead).UnixMicro(), 0}
		if !slices.Equal(deadlines, want) {
			t.Errorf("deadlines: got %d, want %d", deadlines, want)
		}
	})
}

func TestARequestThatTheServerCallsLateIsRetriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ahead := time.Duration(0)
		calls := 0
		server := func() time.Time { return time.Now().Add(ahead) }
		b := newBackend(t, answering(server, func(now, deadline int64) []any {
			calls++
			if deadline > 0 && now > deadline {
				return []any{int64(-2), now}
			}
			return []any{int64(1), now, int64(7), int64(1)}
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for i, step := range []struct {
			ahead time.Duration
			calls int
		}{{0, 1}, {time.Hour, 2}, {time.Hour, 1}, {-time.Hour, 1}} {
			ahead, calls = step.ahead, 0
			if _, err := b.Acquire(ctx, mutex()); err != nil || calls != step.calls {
				t.Errorf("Acquire %d from a server ahead by %v: got %v after %d requests, want a grant after %d", i, step.ahead, err, calls, step.calls)
			}
		}
		always := newBackend(t, answering(server, func(now, _ int64) []any {
			calls++
			return []any{int64(-2), now}
		}))
		calls = 0
		if _, err := always.Acquire(ctx, mutex()); !errors.Is(err, driver.ErrRefused) || calls != 2 {
			t.Errorf("Acquire that is always late: got %v after %d requests, want ErrRefused after 2", err, calls)
		}
	})
}

// The deadline is sent in the server's time. A request without a deadline could be granted arbitrarily
// late.
func TestNoAcquireIsSentWithoutTheServersTime(t *testing.T) {
	b := newBackend(t, &fakeNode{evalSHA: func(_ context.Context, sha string, _ []string, _ []any) (any, error) {
		if sha != redis.ScriptSums()["rights.lua"] {
			t.Error("a request for a grant was sent")
		}
		return nil, io.EOF
	}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := b.Acquire(ctx, mutex()); !errors.Is(err, driver.ErrRefused) || !errors.Is(err, io.EOF) {
		t.Errorf("Acquire: got %v, want ErrRefused and the cause", err)
	}
}

// The deadline on the server's clock may be early by the uncertainty of the reading, but it must never
// be late.
func TestTheClockPrefersExactReadings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c redis.ServerClock
		deadline := func() time.Duration { // returns the server's deadline minus the local one
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			d, _ := ctx.Deadline()
			at := c.Deadline(ctx)
			if at == 0 {
				return 0
			}
			return time.UnixMicro(at).Sub(d)
		}
		learn := func(took, off time.Duration, must bool) {
			sent := time.Now()
			server := sent.Add(off) // the server reads its clock at the moment of sending
			time.Sleep(took)
			c.Learn(sent, server, must)
		}
		for i, step := range []struct {
			took, off time.Duration
			must      bool
			want      time.Duration
		}{
			{100 * time.Millisecond, 0, false, -100 * time.Millisecond},
			{10 * time.Millisecond, 0, false, -10 * time.Millisecond},
			{50 * time.Millisecond, 0, false, -10 * time.Millisecond}, // ignored, because it is less exact
			{50 * time.Millisecond, time.Hour, true, time.Hour - 50*time.Millisecond},
			{11 * time.Second, 0, false, -11 * time.Second}, // accepted, because the previous reading is too old
		} {
			learn(step.took, step.off, step.must)
			if got := deadline(); got != step.want {
				t.Errorf("after reading %d: the deadline is off by %v, want %v", i, got, step.want)
			}
		}
	})
}

func TestNoRequestIsSentForACancelledContext(t *testing.T) {
	b := newBackend(t, &fakeNode{evalSHA: func(context.Context, string, []string, []any) (any, error) {
		t.Error("a request was sent")
		return nil, io.EOF
	}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.Acquire(ctx, mutex()); !errors.Is(err, driver.ErrRefused) || !errors.Is(err, context.Canceled) {
		t.Errorf("Acquire with a cancelled context: got %v, want ErrRefused and the cause", err)
	}
	c := mutex()
	c.ID = "made up"
	var field *driver.FieldError
	if _, err := b.Acquire(t.Context(), c); !errors.As(err, &field) || field.Field != "ID" {
		t.Errorf("Acquire with an ID that nobody drew: got %v, want a *FieldError that names ID", err)
	}
}

func TestAPolicyThatChangesIsNoticedWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var evicts, modes []any
		b := newBackend(t, &fakeNode{evalSHA: func(_ context.Context, sha string, _ []string, args []any) (any, error) {
			now := time.Now().UnixMicro()
			if sha == redis.ScriptSums()["rights.lua"] {
				return append([]any{now}, evicts...), nil
			}
			modes = append(modes, args[5])
			return []any{int64(1), now, int64(7), int64(1)}, nil
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for range 3 {
			if _, err := b.Acquire(ctx, mutex()); err != nil {
				t.Fatal(err)
			}
			evicts = []any{int64(1)}
			time.Sleep(30 * time.Second)
		}
		if want := []any{0, 0, 4}; !slices.Equal(modes, want) {
			t.Errorf("the modes of acquire.lua: got %v, want %v", modes, want)
		}
	})
}
