package serve_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A pacedStore has the pace of Redis. It reports pause to operators, unless that is nil.
type pacedStore struct {
	driver.Backend
	pause *driver.Pause
}

func (s pacedStore) Traits() driver.Traits {
	traits := s.Backend.Traits()
	traits.Pace = 30 * time.Second
	return traits
}

func (s pacedStore) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	if q.Pauses != 0 && s.pause != nil {
		return driver.State{Pauses: []driver.Pause{*s.pause}, Delay: s.pause}, nil
	}
	return s.Backend.Inspect(ctx, key, q)
}

func TestALongLeaseIsToldToRenewAtTheStoresPace(t *testing.T) {
	h := newHandler(t, pacedStore{Backend: memory.New(nil)}, nil)
	grant := want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "ttl_ms": 3_600_000})
	renewal := want(t, 200, h, "POST", "/v1/renew", object{"handle": grant["handle"]})
	if grant["renew_within_ms"] != 20_000.0 || renewal["renew_within_ms"] != 20_000.0 {
		t.Errorf("got %v and %v, want renew_within_ms of 20 s in both", grant, renewal)
	}
}

func TestAPauseIsInTheErrorAndInTheListing(t *testing.T) {
	pause := backendtest.Pause(time.Minute)
	b := &backendtest.Faulty{Backend: pacedStore{memory.New(nil), pause}}
	h := newHandler(t, b, nil)
	if text, _ := want(t, 200, h, "GET", "/v1/locks", nil)["paused"].(string); !strings.Contains(text, pause.Error()) {
		t.Errorf("got the pause %q in the listing, want %q", text, pause)
	}
	for _, path := range []string{"/v1/locks", "/v1/lock?key=k"} {
		if got := want(t, 200, h, "GET", path, nil); got["paused_ms"] != 60_000.0 {
			t.Errorf("%s: got %v, want a pause of a minute", path, got)
		}
	}
	b.Fail(pause)
	if got := want(t, 503, h, "POST", "/v1/acquire", object{"key": "k"}); got["paused_ms"] != 60_000.0 ||
		got["pause_reason"] != "lost" || !strings.Contains(got["error"].(string), " is in quarantine for 1m0s more: the server has lost writes") {
		t.Errorf("got %v, want a pause of a minute and its reason, also in words", got)
	}
}

func TestNotEveryPassAsksForAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &counted{Backend: pacedStore{Backend: memory.New(nil)}}
		viewUntil(t, newHandler(t, b, nil), time.Now().Add(8500*time.Millisecond))
		if passes, asked := b.scans.Load(), b.looks.Load(); passes != 9 || asked != 3 {
			t.Errorf("got %d passes and %d requests for a pause, want 9 and 3", passes, asked)
		}
	})
}

func TestAGrantTellsOfThePauseThatHasDelayedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		h := newHandler(t, b, nil)
		b.Fail(&driver.Pause{Left: time.Minute, Reason: driver.PauseAbsent})
		time.AfterFunc(2100*time.Millisecond, func() { b.Fail(nil) })
		got := want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "wait_ms": 10_000})
		if pause, _ := got["pause"].(map[string]any); pause["began_ago_ms"] != 2250.0 || pause["lasts_ms"] != 2000.0 {
			t.Errorf("got %v, want a pause that began 2250 ms ago, and refused for 2000 ms", got)
		}
		if got["pause_reason"] != "absent" {
			t.Errorf("got %v, want the pause's reason", got)
		}
		if got := want(t, 200, h, "POST", "/v1/acquire", object{"key": "other"}); got["pause"] != nil {
			t.Errorf("got %v after the pause, want no word of it", got)
		}
	})
}
