package redis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
)

// meet sends the first request of b, which never takes the fast path, because b must first learn about
// the server.
func meet(t *testing.T, b driver.Backend) {
	if _, err := b.Acquire(t.Context(), mutex()); err != nil {
		t.Fatal(err)
	}
}

// An uncontended key is acquired and released with the short scripts. After contention, the backend
// uses the full scripts for a while.
func TestTheFastPathIsUsedOnlyWithoutContention(t *testing.T) {
	var sent []string
	others := false
	now := int64(1_800_000_000_000_000)
	answer := func(name string, whole, short any) (any, error) {
		sent = append(sent, name)
		if short != nil && others {
			return int64(0), nil
		} else if short != nil {
			return short, nil
		}
		return whole, nil
	}
	sums := redis.ScriptSums()
	b := newBackend(t, &fakeNode{
		fastPath: func(sha string, _ []any) (any, error) {
			if sha == sums["take.lua"] {
				return answer("take", nil, now)
			}
			return answer("leave", nil, int64(1))
		},
		evalSHA: func(_ context.Context, sha string, _ []string, _ []any) (any, error) {
			if sha == sums["acquire.lua"] {
				return answer("acquire", []any{int64(1), now, now, int64(1)}, nil)
			}
			return answer("release", []any{int64(1), now}, nil)
		},
	})
	meet(t, b)
	cycle := func(want ...string) {
		t.Helper()
		sent = nil
		c := mutex()
		g, err := b.Acquire(t.Context(), c)
		if err != nil || g.Token != uint64(now) || g.Block != 1 || g.TTL != c.TTL || g.Holder != c.ID || !g.Now.Equal(time.UnixMicro(now)) {
			t.Errorf("Acquire: got %+v, %v", g, err)
		}
		c.Grant = g
		if err := b.Release(t.Context(), c); err != nil {
			t.Errorf("Release: %v", err)
		}
		if !slices.Equal(sent, want) {
			t.Errorf("sent: got %q, want %q", sent, want)
		}
	}
	cycle("take", "leave")
	others = true
	cycle("take", "acquire", "release")
	others = false
	for range 3 {
		cycle("acquire", "release")
	}
	cycle("acquire", "leave") // the fast path resumes after eight requests with the full scripts
	cycle("take", "leave")
}

func TestOnlyAPlainMutexTakesTheFastPath(t *testing.T) {
	for name, change := range map[string]func(*driver.Claim){
		"a share":          func(c *driver.Claim) { c.Capacity = 3 },
		"a block from 17":  func(c *driver.Claim) { c.Block, c.Floor = 16, 1_700_000_000_000_000 },
		"a long TTL":       func(c *driver.Claim) { c.TTL = 3 * time.Hour },
		"a candidate of 7": func(c *driver.Claim) { c.Floor = 7 },
		"a Keep":           func(c *driver.Claim) { c.Keep = time.Second },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBackend(t, &fakeNode{
				fastPath: func(sha string, _ []any) (any, error) {
					if name == "a Keep" && sha == redis.ScriptSums()["take.lua"] {
						return int64(1), nil
					}
					return nil, errors.New("the fast path")
				},
				evalSHA: func(context.Context, string, []string, []any) (any, error) {
					return []any{int64(1), int64(1), int64(7), int64(16)}, nil
				},
			})
			meet(t, b)
			c := mutex()
			change(&c)
			var err error
			if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
				t.Errorf("Acquire: %v", err)
			}
			if c.Block > 1 || c.Floor > 0 || c.TTL > time.Hour {
				return // these claims may be released on the fast path
			}
			if err := b.Release(t.Context(), c); err != nil {
				t.Errorf("Release: %v", err)
			}
		})
	}
}

func TestAMalformedResponseOnTheFastPathIsAnError(t *testing.T) {
	for _, answer := range []any{nil, "OK", int64(-1), []any{int64(1)}} {
		b := newBackend(t, &fakeNode{
			fastPath: func(string, []any) (any, error) { return answer, nil },
			evalSHA: func(context.Context, string, []string, []any) (any, error) {
				return []any{int64(1), int64(1), int64(7), int64(1)}, nil
			},
		})
		meet(t, b)
		c := mutex()
		_, acquire := b.Acquire(t.Context(), c)
		c.Grant = driver.Grant{Token: 7}
		for _, err := range []error{acquire, b.Release(t.Context(), c)} {
			if err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost) || errors.Is(err, driver.ErrRefused) {
				t.Errorf("answered %v: got %v, want an error that leaves the outcome open", fmt.Sprint(answer), err)
			}
		}
	}
}
