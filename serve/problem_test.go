package serve_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestAnErrorHasACodeAndASummaryWithoutAdviceToRetry(t *testing.T) {
	for _, test := range []struct {
		name, op      string
		err           error
		status        int
		code, summary string
	}{
		{"refused acquire", "acquire", driver.ErrRefused, 503, "not_done", "is unavailable, and nothing was done"},
		{"failed acquire", "acquire", io.EOF, 502, "failed", "has failed: the lock may have been granted"},
		{"failed renewal", "renew", io.EOF, 502, "failed", "has failed"},
		{"unanswered release", "release", context.DeadlineExceeded, 504, "failed", "did not answer in time"},
		{"release of a lost lock", "release", &driver.LostError{Reason: driver.Expired}, 410, "lost", "expired. Somebody else may have worked at the same time"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &backendtest.Faulty{Backend: memory.New(nil)}
				h := newHandler(t, b, nil)
				body := object{"key": "k", "id": uuid1}
				if test.op != "acquire" {
					body = object{"handle": want(t, 200, h, "POST", "/v1/acquire", body)["handle"]}
				}
				b.Fail(test.err)
				got := want(t, test.status, h, "POST", "/v1/"+test.op, body)
				if summary, _ := got["summary"].(string); got["code"] != test.code || !strings.HasSuffix(summary, test.summary) {
					t.Errorf("got %v, want the code %s, and a summary that ends with %q", got, test.code, test.summary)
				}
			})
		})
	}
}

func TestACallerThatNeedsALaterAPIGetsNoLock(t *testing.T) {
	h := newHandler(t, memory.New(nil), nil)
	got := want(t, 400, h, "POST", "/v1/acquire", object{"key": "k", "api": 4})
	if text, _ := got["error"].(string); got["code"] != "invalid" || !strings.Contains(text, "upgrade pawl serve") {
		t.Errorf("got %v, want advice to upgrade", got)
	}
	want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "api": 2})
	if got := want(t, 423, h, "POST", "/v1/acquire", object{"key": "k"}); got["code"] != "held" {
		t.Errorf("got %v, want the code held", got)
	}
}
