package serve_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestAReleaseRequestReachesOnlyTheNamedHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(t, memory.New(nil), nil)
		var handles, names []any
		for range 3 {
			handles = append(handles, want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "shared": true})["handle"])
			for _, c := range want(t, 200, h, "GET", "/v1/lock?key=k", nil)["holders"].([]any) {
				if name := c.(map[string]any)["holder"]; !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
		}
		want(t, 200, h, "POST", "/v1/release", object{"handle": handles[0]})

		want(t, 409, h, "POST", "/v1/ask", object{"key": "k", "holders": names[:1]})
		want(t, 409, h, "POST", "/v1/ask", object{"key": "k", "holders": []string{}})
		want(t, 400, h, "POST", "/v1/ask", object{"key": "k", "holders": names, "why": strings.Repeat("x", 513)})
		want(t, 200, h, "POST", "/v1/ask", object{"key": "k", "holders": names[:2], "why": "please"})
		if got := want(t, 200, h, "POST", "/v1/renew", object{"handle": handles[1]}); got["notice"] == nil {
			t.Errorf("the named holder got %v, want a notice", got)
		}
		if got := want(t, 200, h, "POST", "/v1/renew", object{"handle": handles[2]}); got["notice"] != nil {
			t.Errorf("another holder got %v, want no notice", got)
		}
	})
}

func TestTheStoreRefusesARequestIfTheHolderChangesAfterTheServerHasLooked(t *testing.T) {
	for _, path := range []string{"/v1/ask", "/v1/force-release"} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &backendtest.Faulty{Backend: memory.New(nil)}
				h, direct := newHandler(t, b, nil), newHandler(t, b.Backend, nil)
				held := want(t, 200, direct, "POST", "/v1/acquire", object{"key": "k"})
				name := want(t, 200, direct, "GET", "/v1/lock?key=k", nil)["holders"].([]any)[0].(map[string]any)["holder"]
				b.Before = func(_ context.Context, op backendtest.Op) error {
					if op == backendtest.Revoke {
						want(t, 200, direct, "POST", "/v1/release", object{"handle": held["handle"]})
						held = want(t, 200, direct, "POST", "/v1/acquire", object{"key": "k"})
					}
					return nil
				}

				body := object{"key": "k", "holder": name}
				if path == "/v1/ask" {
					body = object{"key": "k", "holders": []any{name}}
				}
				want(t, 409, h, "POST", path, body)
				if got := want(t, 200, direct, "POST", "/v1/renew", object{"handle": held["handle"]}); got["notice"] != nil {
					t.Errorf("the next holder got %v, want no notice", got)
				}
			})
		})
	}
}

func TestARequestForWhichTheStoreHasNoRoomIsAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(t, memory.New(nil), nil)
		for range 20 {
			want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "shared": true})
		}
		last := want(t, 200, h, "GET", "/v1/lock?key=k", nil)["holders"].([]any)[19].(map[string]any)["holder"]

		for begin, body := range map[string]object{"4 of 20 holders got no request": {"key": "k"}, "the holder was not asked": {"key": "k", "holders": []any{last}}} {
			want(t, 409, h, "POST", "/v1/ask", object{"key": "k"})
			got := want(t, 409, h, "POST", "/v1/ask", body)
			if got["code"] != "notice_limit" || !strings.HasPrefix(got["error"].(string), `request release of "k": `+begin) {
				t.Errorf("got %v, want notice_limit and %q", got, begin)
			}
		}
		want(t, 200, h, "POST", "/v1/force-release", object{"key": "k", "holder": last})
	})
}

func TestAnInvalidRequestOrForcedReleaseFailsWithoutTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		h := newHandler(t, b, nil)
		b.Fail(context.DeadlineExceeded)
		for _, path := range []string{"/v1/ask", "/v1/force-release"} {
			for text, body := range map[string]object{
				"Key is empty: name the resource to lock":    {"why": "please"},
				"why has 513 bytes: at most 512 are allowed": {"key": "k", "why": strings.Repeat("x", 513)},
			} {
				if got := want(t, 400, h, "POST", path, body); got["error"] != text {
					t.Errorf("%s: got %v, want %q", path, got, text)
				}
			}
		}
	})
}
