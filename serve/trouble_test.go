package serve_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

func TestExplainTellsTheCallerTheCause(t *testing.T) {
	b := &backendtest.Faulty{Backend: memory.New(nil)}
	h := newHandler(t, b, &serve.Options{Explain: func(err error) string { return "because " + err.Error() }})
	for _, err := range []error{errors.New("a broken pipe"), fs.ErrPermission, driver.ErrRefused, driver.ErrUnsupported, context.DeadlineExceeded} {
		b.Fail(err, backendtest.Acquire)
		_, got := do(t, h, request("POST", "/v1/acquire", object{"key": "k", "id": strings.Repeat("0", 32)}))
		if text, _ := got["error"].(string); !strings.Contains(text, "(because "+err.Error()+")") {
			t.Errorf("got %v, want the cause %q", got, err)
		}
	}
}

func TestAnAnswerSaysThatTheStoreIsStarting(t *testing.T) {
	b := &backendtest.Faulty{Backend: memory.New(nil)}
	for err, starting := range map[error]any{driver.ErrRefused: nil, retry.Mark(driver.ErrRefused, retry.ErrEnding): true} {
		b.Fail(err)
		got := want(t, 503, newHandler(t, b, nil), "POST", "/v1/acquire", object{"key": "k", "id": uuid1})
		if got["starting"] != starting {
			t.Errorf("got %v, want starting: %v", got, starting)
		}
	}
}

// Each request must get a response in time, which must not include the store's error text.
func TestAFailingStoreCausesTimelyErrorsWithoutSecrets(t *testing.T) {
	const secret = "hunter2"
	for _, tt := range []struct {
		err  error
		want int // 0 for any 5xx status
	}{
		{nil, 0},
		{errors.New("dial redis://eva:" + secret + "@db-7:6379: refused"), 502},
		{fmt.Errorf("%w: READONLY %s", driver.ErrRefused, secret), 503},
		{fmt.Errorf("%w: %s", driver.ErrClosed, secret), 503},
		{fmt.Errorf("%w: NOPERM %s", fs.ErrPermission, secret), 502},
		{fmt.Errorf("%w: %s", driver.ErrUnsupported, secret), 501},
	} {
		t.Run(fmt.Sprint(tt.err), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				good := newHandler(t, memory.New(nil), nil)
				handle := want(t, 200, good, "POST", "/v1/acquire", object{"key": "k", "ttl_ms": 60_000})["handle"]
				over := make(chan struct{})
				defer close(over)
				b := &backendtest.Faulty{Backend: memory.New(nil), Before: func(context.Context, backendtest.Op) error {
					if tt.err == nil { // the store never responds
						<-over
						return errors.New("too late")
					}
					return tt.err
				}}
				var log bytes.Buffer
				h := newHandler(t, b, &serve.Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
				for _, r := range []struct {
					method, path string
					body         any
				}{
					{"POST", "/v1/acquire", object{"key": "k"}},
					{"POST", "/v1/acquire", object{"key": "k", "wait_ms": 3000, "id": uuid1}},
					{"POST", "/v1/renew", object{"handle": handle}},
					{"POST", "/v1/release", object{"handle": handle}},
					{"POST", "/v1/ask", object{"key": "k"}},
					{"POST", "/v1/force-release", object{"key": "k", "holder": "/" + strings.Repeat("0", 32) + ".1"}},
					{"GET", "/v1/lock?key=k", nil},
					{"GET", "/v1/locks", nil},
					{"LOCK", "/terraform/k", object{"ID": uuid1}},
					{"UNLOCK", "/terraform/k", object{"ID": uuid1}},
					{"POST", "/v1/pre-reboot", `{"client_params":{"id":"a","group":"b"}}`},
					{"POST", "/v1/steady-state", `{"client_params":{"id":"a","group":"b"}}`},
				} {
					began := time.Now()
					w := httptest.NewRecorder()
					h.ServeHTTP(w, withHeader(request(r.method, r.path, r.body), "fleet-lock-protocol", "true"))
					if took := time.Since(began); took > 20*time.Second {
						t.Errorf("%s %s: answered after %v, want 20s at most", r.method, r.path, took)
					}
					if w.Code < 500 || tt.want != 0 && w.Code != tt.want {
						t.Errorf("%s %s: got %d %s, want %d", r.method, r.path, w.Code, w.Body, tt.want)
					}
					if text := w.Body.String(); strings.Contains(text, secret) || !strings.Contains(text, "store memory") {
						t.Errorf("%s %s: got %s, want the name of the store, and not its secret", r.method, r.path, text)
					}
				}
				if text := log.String(); strings.Contains(text, "pawl1.") || strings.Contains(text, handle.(string)) {
					t.Errorf("the log has a handle in it: %s", text)
				}
			})
		})
	}
}
