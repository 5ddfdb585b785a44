package pgnotify

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/sqlcheck"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestARequestReusesAnEarlyConnectionOrItsRecentLoginFailure(t *testing.T) {
	type url = []fakeHost
	for name, c := range map[string]struct {
		ahead url
		pause time.Duration
		want  string
		dials int32
	}{
		"a silent first host":       {url{frozen, primary}, 0, "primary after 0s", 1},
		"a wrong password":          {url{denies, denies}, 0, "failed after 0s", 0},
		"the same behind a standby": {url{standby, denies}, 0, "failed after 0s", 0},
		"the same long ago":         {url{denies, denies}, keepRefusedLogin, "primary after 2s", 2},
		"a full server":             {url{crowded, down}, 0, "primary after 2s", 2},
		"an outage":                 {url{frozen, starting}, 0, "primary after 2s", 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := newFakeURL(t, c.ahead...)
			u.connect(sqlcheck.WithAhead(t.Context()))
			time.Sleep(c.pause)
			if got := u.connectAfter(t, nil, url{frozen, primary}); got != c.want || u.dials.Load() != c.dials {
				t.Errorf("%s: got %s with %d logins, want %s with %d", name, got, u.dials.Load(), c.want, c.dials)
			}
			lasts := c.dials == 0
			if got := u.connectAfter(t, nil, url{down, primary}); (got == "failed after 0s") != lasts {
				t.Errorf("%s: the second request got %s, want a failure: %v", name, got, lasts)
			}
		})
	}
}

func TestAWrongPasswordBehindASilentHostIsNoTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, first := range []context.Context{sqlcheck.WithAhead(t.Context()), sqlcheck.WithEveryHost(t.Context(), new([]string))} {
			u := newFakeURL(t, frozen, denies)
			u.connect(first)
			if _, err := u.Connect(t.Context()); !errors.Is(err, denies.err) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want only the refusal", err)
			}
		}
	})
}

func TestOneAddressGetsNoConnectionAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, z := range map[int32]zone{0: {"127.0.0.2": ""}, 2: {"127.0.0.2": "", "127.0.0.3": ""}} {
			db := openNamed(t, "", nil, z)
			if _, err := db.Conn(sqlcheck.WithAhead(t.Context())); db.dials.Load() != want || errors.Is(err, errOneAddress) != (want == 0) {
				t.Errorf("%v: got %v after %d connections, want %d", z, err, db.dials.Load(), want)
			}
		}
	})
}
