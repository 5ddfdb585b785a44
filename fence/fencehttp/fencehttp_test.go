package fencehttp_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencefile"
	"github.com/pawlock/pawl/fence/fencehttp"
	"github.com/pawlock/pawl/memory"
)

// post sends one POST to h, with field as its Fencing-Token header unless field is empty.
func post(h http.Handler, path, field string) *http.Response {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader("body"))
	if field != "" {
		r.Header.Set("Fencing-Token", field)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

// text returns a handler that responds with s.
func text(s string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, s) })
}

// unserved returns a handler that fails the test if it is called.
func unserved(t *testing.T) http.Handler {
	return http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the request with %q was served", r.Header.Get("Fencing-Token"))
	})
}

func body(t *testing.T, r *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestALateRequestOfALostLeaseIsAnsweredWith412(t *testing.T) {
	var served []string
	server := httptest.NewServer(fencehttp.Guard(new(fence.Memory), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		served = append(served, string(b))
	}), nil))
	defer server.Close()
	client := &http.Client{Transport: &fencehttp.Transport{}}
	put := func(ctx context.Context, value string) *http.Response {
		req, err := http.NewRequestWithContext(ctx, http.MethodPut, server.URL+"/invoices/42", strings.NewReader(value))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		if req.Header.Get("Fencing-Token") != "" {
			t.Error("the caller's request was changed")
		}
		return resp
	}
	locks, err := pawl.New(memory.New(nil), &pawl.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	hold := func() *pawl.Lease {
		lease, err := locks.Mutex("invoices").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return lease
	}
	first := hold()
	if resp := put(first.Context(t.Context()), "first"); resp.StatusCode != http.StatusOK || fencehttp.Refusal(resp) != nil {
		t.Errorf("the holder: got %s, %v, want 200", resp.Status, fencehttp.Refusal(resp))
	}
	stale := first.Token()
	first.Release(t.Context())
	second := hold()
	put(second.Context(t.Context()), "second")

	resp := put(pawl.ContextWithToken(t.Context(), stale), "late")
	if resp.StatusCode != http.StatusPreconditionFailed || resp.Header.Get("Content-Type") != "application/problem+json" {
		t.Errorf("the late request: got %s of type %q, want 412 with a problem", resp.Status, resp.Header.Get("Content-Type"))
	}
	want := fence.StaleError{Resource: "/invoices/42", Token: stale, Highest: second.Token()}
	var got *fence.StaleError
	if err := fencehttp.Refusal(resp); !errors.As(err, &got) || *got != want {
		t.Errorf("got %v, want %v", err, &want)
	}
	var problem map[string]any
	if err := json.Unmarshal([]byte(body(t, resp)), &problem); err != nil { // Refusal must leave the body readable
		t.Fatal(err)
	}
	if problem["type"] != "urn:pawl:problem:stale-token" || problem["status"] != 412.0 || problem["token"] != stale.String() || problem["highest"] != want.Highest.String() {
		t.Errorf("got the problem %v", problem)
	}
	if want := []string{"first", "second"}; !slices.Equal(served, want) {
		t.Errorf("served %q, want %q", served, want)
	}
	if resp := put(t.Context(), "without"); resp.StatusCode != http.StatusPreconditionRequired {
		t.Errorf("without a lease: got %s, want 428", resp.Status)
	}
}

// The request's token is in the handler's context, so it reaches whatever the handler calls.
func TestAHandlerHasTheTokenOfItsRequest(t *testing.T) {
	want := pawl.Token{Key: "lock", Number: 5}
	served := 0
	next := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		served++
		if got, ok := pawl.TokenFromContext(r.Context()); !ok || got != want {
			t.Errorf("%s: got %v, %v, want %v", r.Method, got, ok, want)
		}
	})
	h := fencehttp.Guard(new(fence.Memory), next, &fencehttp.Options{Reads: true})
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		r := httptest.NewRequest(method, "/r", nil)
		fencehttp.Set(r.Header, "/r", want)
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
	if served != 2 {
		t.Errorf("served %d requests, want 2", served)
	}
}

// A read raises the mark too, so an earlier holder can't change the data between a
// holder's read and its write.
func TestAGuardedReadFencesOutOlderTokens(t *testing.T) {
	do := func(h http.Handler, method, field string) int {
		r := httptest.NewRequest(method, "/r", nil)
		if field != "" {
			r.Header.Set("Fencing-Token", field)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	for _, read := range []string{http.MethodGet, http.MethodHead} {
		for _, reads := range []bool{true, false} {
			h := fencehttp.Guard(new(fence.Memory), text("ok"), &fencehttp.Options{Reads: reads})
			late, refused := 412, 200
			if reads {
				refused = 409
			}
			for _, step := range []struct {
				method, field string
				want          int
			}{
				{read, "", 200},
				{http.MethodPut, "/r lock:x:5", 200},
				{read, "/r lock:x:6", 200},
				{http.MethodPut, "/r lock:x:5", late},
				{read, "/r lock:x:5", late},
				{read, "/r other:x:9", refused},
				{http.MethodPut, "/r lock:x:6", 200},
				{http.MethodOptions, "/r lock:x:5", 200},
			} {
				if got := do(h, step.method, step.field); got != step.want {
					t.Errorf("Reads %v: %s with %q: got %d, want %d", reads, step.method, step.field, got, step.want)
				}
			}
		}
	}
}

func TestARequestThatNamesItsHoldWronglyIsNotServed(t *testing.T) {
	for _, c := range []struct {
		field  string
		status int
		kind   string
	}{
		{"", 428, "missing"},
		{"/r", 400, "malformed"},
		{"/r lock:x", 400, "malformed"},
		{"/r lock:x:0", 400, "malformed"},
		{"/r lock:y:5", 400, "malformed"},
		{"/r lock:x:5 ", 200, ""}, // trailing space is not part of the value
		{"/r  lock:x:5", 400, "malformed"},
		{"/r lock:x:5, /s lock:x:5", 400, "malformed"},
		{"/r lock:x:5,", 400, "malformed"},
		{"/r lo%ck:x:5", 400, "malformed"},
		{"/r l\xc3\xa4ck:x:5", 400, "malformed"},
		{"/s lock:x:5", 400, "malformed"}, // names another resource than the request's path
		{"/%72 lock:x:5", 200, ""},
		{"/r %6Cock:x:5", 200, ""},
		{" lock:x:5", 400, "malformed"},
		{"/r other:x:9", 409, "other-lock"},
		{"/r lock:x:4", 412, "stale"},
	} {
		guard := new(fence.Memory)
		if resp := post(fencehttp.Guard(guard, text("ok"), nil), "/r", "/r lock:x:5"); resp.StatusCode != 200 {
			t.Fatal(resp.Status)
		}
		next := unserved(t)
		if c.status == 200 {
			next = text("ok")
		}
		resp := post(fencehttp.Guard(guard, next, nil), "/r", c.field)
		if resp.StatusCode != c.status {
			t.Errorf("%q: got %s, want %d", c.field, resp.Status, c.status)
		}
		if b := body(t, resp); c.kind != "" && !strings.Contains(b, `"urn:pawl:problem:`+c.kind) {
			t.Errorf("%q: got %s, want a problem of the type %s", c.field, b, c.kind)
		}
	}
	r := httptest.NewRequest(http.MethodPost, "/r", nil)
	r.Header["Fencing-Token"] = []string{"/r lock:x:5", "/r lock:x:6"}
	w := httptest.NewRecorder()
	fencehttp.Guard(new(fence.Memory), unserved(t), nil).ServeHTTP(w, r)
	if w.Code != 400 {
		t.Errorf("two fields: got %d, want 400", w.Code)
	}
}

// One forged request must not lock out the real holders.
func TestAForgedTokenShutsNobodyOut(t *testing.T) {
	h := fencehttp.Guard(new(fence.Memory), text("ok"), &fencehttp.Options{Reads: true, Lock: func(r *http.Request) string { return "lock of " + r.URL.Path }})
	for _, c := range []struct {
		method, field string
		status        int
	}{
		{http.MethodPost, "/r lock%20of%20/r:x:18446744073709551615", 400}, // higher than any real token
		{http.MethodPost, "/r lock%20of%20/r:x:9007199254740992", 400},
		{http.MethodPost, "/r mine:x:1", 409}, // with Options.Lock, the first writer can't choose the lock
		{http.MethodGet, "/r mine:x:1", 409},
		{http.MethodPost, "/r lock%20of%20/r:x:5", 200},
	} {
		r := httptest.NewRequest(c.method, "/r", nil)
		r.Header.Set("Fencing-Token", c.field)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%s with %q: got %d %s, want %d", c.method, c.field, w.Code, w.Body, c.status)
		}
	}
}

// A client that invents URLs and 60 KB lock names must neither lock out real holders nor fill the
// guard's memory.
func TestARedirectedOrRejectedRequestStoresNoToken(t *testing.T) {
	file, err := fencefile.New(filepath.Join(t.TempDir(), "fence"))
	if err != nil {
		t.Fatal(err)
	}
	for _, guard := range []fence.Guard{new(fence.Memory), file} {
		for _, status := range []int{301, 307, 308, 401, 403, 404, 405, 410} {
			h := fencehttp.Guard(guard, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }), nil)
			path := fmt.Sprint("/", status)
			if resp := post(h, path, path+" invented:x:9"); resp.StatusCode != status {
				t.Errorf("got %s, want the handler's %d", resp.Status, status)
			}
			if resp := post(fencehttp.Guard(guard, text("ok"), nil), path, path+" lock:x:5"); resp.StatusCode != 200 {
				t.Errorf("%T: a holder, after a request that was answered with %d: got %s, want 200", guard, status, resp.Status)
			}
		}
	}
	guard := new(fence.Memory)
	h := fencehttp.Guard(guard, http.NotFoundHandler(), nil)
	before := heap()
	for n := range 1000 {
		path := fmt.Sprint("/", n)
		post(h, path, path+" "+strings.Repeat("k", 60_000)+":x:9")
	}
	if after := heap(); after > before+10<<20 {
		t.Errorf("after 1000 requests for what isn't there: %d MiB more", (after-before)>>20)
	}
	runtime.KeepAlive(guard)
}

// heap returns the size of the live heap in bytes.
func heap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func TestSafeMethodsAreNotGuarded(t *testing.T) {
	h := fencehttp.Guard(new(fence.Memory), text("read"), nil)
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "TRACE"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/r", nil))
		if w.Code != 200 || w.Body.String() != "read" {
			t.Errorf("%s: got %d %q, want 200", method, w.Code, w.Body)
		}
	}
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE", "get", "PROPPATCH"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/r", nil))
		if w.Code != 428 {
			t.Errorf("%s: got %d, want 428", method, w.Code)
		}
	}
}

// A spy is a guard that records the write's error, and can be made to fail afterwards.
type spy struct {
	write, fails error
}

func (s *spy) Do(ctx context.Context, _ string, _ pawl.Token, write func(context.Context) error) error {
	s.write = write(context.WithValue(ctx, spy{}, "from the guard"))
	if s.write != nil {
		return fmt.Errorf("rolled back: %w", s.write)
	}
	return s.fails
}

func TestTheHandlersResponseIsPassedThrough(t *testing.T) {
	s := new(spy)
	h := fencehttp.Guard(s, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "/r/1")
		w.WriteHeader(http.StatusEarlyHints)
		w.WriteHeader(http.StatusCreated)
		w.Header().Set("Location", "too late")
		w.WriteHeader(http.StatusOK)
		fmt.Fprint(w, r.Context().Value(spy{}))
	}), nil)
	resp := post(h, "/r", "/r lock:x:5")
	if b := body(t, resp); resp.StatusCode != 201 || resp.Header.Get("Location") != "/r/1" || b != "from the guard" || s.write != nil {
		t.Errorf("got %s, %v, %q, and %v from the write", resp.Status, resp.Header, b, s.write)
	}
}

// A refusal with a truncated body must not look like a success.
func TestARefusalThatCanNotBeReadIsNoSuccess(t *testing.T) {
	guard := new(fence.Memory)
	post(fencehttp.Guard(guard, text("ok"), nil), "/r", "/r lock:x:5")
	for _, field := range []string{"/r lock:x:4", "/r other:x:9"} {
		resp := post(fencehttp.Guard(guard, unserved(t), nil), "/r", field)
		cut := errors.New("the connection broke")
		resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 10), iotest.ErrReader(cut)))
		if err := fencehttp.Refusal(resp); !errors.Is(err, cut) || errors.Is(err, fence.ErrStale) {
			t.Errorf("%q: got %v, want %v", field, err, cut)
		}
		resp = post(fencehttp.Guard(guard, unserved(t), nil), "/r", field)
		resp.Body = io.NopCloser(io.MultiReader(strings.NewReader(strings.Repeat(" ", 16<<20)), resp.Body))
		if err := fencehttp.Refusal(resp); err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("%q, in a long body: got %v, want that it can't be read", field, err)
		}
	}
}

// An error response from the handler counts as a failed write, so the guard must not commit.
func TestAnAnswerThatIsAnErrorFailsTheWrite(t *testing.T) {
	s := new(spy)
	resp := post(fencehttp.Guard(s, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no such invoice", 404) }), nil), "/r", "/r lock:x:5")
	if b := body(t, resp); s.write == nil || resp.StatusCode != 404 || b != "no such invoice\n" {
		t.Errorf("got %s, %q, and %v from the write, want the handler's 404 and an error", resp.Status, b, s.write)
	}
}

// If the handler succeeds but the commit fails, the client must not get the handler's response.
func TestAGuardThatFailsAfterTheWriteIsNoSuccess(t *testing.T) {
	s := &spy{fails: errors.New("commit: password=hunter2")}
	resp := post(fencehttp.Guard(s, text("done"), nil), "/r", "/r lock:x:5")
	if b := body(t, resp); resp.StatusCode != 503 || strings.Contains(b, "done") || strings.Contains(b, "hunter2") {
		t.Errorf("got %s, %q, want a 503 that tells nothing of either", resp.Status, b)
	}
	if err := fencehttp.Refusal(resp); err != nil {
		t.Errorf("Refusal of a 503: got %v, want nil", err)
	}
}

func TestAnAnswerThatIsTooLongFailsTheWrite(t *testing.T) {
	for _, size := range []int{100, 101} {
		s := new(spy)
		resp := post(fencehttp.Guard(s, text(strings.Repeat("x", size)), &fencehttp.Options{MaxBody: 100}), "/r", "/r lock:x:5")
		if whole := size == 100; (resp.StatusCode == 200) != whole || (s.write == nil) != whole {
			t.Errorf("%d bytes of 100: got %s, and %v from the write", size, resp.Status, s.write)
		}
	}
}

func TestARunningHandlerBlocksLaterHolders(t *testing.T) {
	paused, resume := make(chan struct{}), make(chan struct{})
	var order []string
	h := fencehttp.Guard(new(fence.Memory), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if field := r.Header.Get("Fencing-Token"); field == "/r lock:x:5" {
			close(paused)
			<-resume
		}
		order = append(order, r.Header.Get("Fencing-Token"))
	}), nil)
	done := make(chan *http.Response, 2)
	go func() { done <- post(h, "/r", "/r lock:x:5") }()
	<-paused
	go func() { done <- post(h, "/r", "/r lock:x:6") }()
	select {
	case <-done:
		t.Error("a request was served while another wrote")
	case <-time.After(50 * time.Millisecond):
	}
	close(resume)
	<-done
	<-done
	if want := []string{"/r lock:x:5", "/r lock:x:6"}; !slices.Equal(order, want) {
		t.Errorf("got %q, want %q", order, want)
	}
}

func TestTransportKeepsAnExistingFencingTokenHeader(t *testing.T) {
	var got []string
	base := roundTrip(func(r *http.Request) (*http.Response, error) {
		got = append(got, r.Header.Get("Fencing-Token"))
		return &http.Response{StatusCode: 200, Body: http.NoBody}, nil
	})
	client := &http.Client{Transport: &fencehttp.Transport{Base: base}}
	ctx := pawl.ContextWithToken(t.Context(), pawl.Token{Key: "a b,ä", Shared: true, Number: 7})
	for _, field := range []string{"", "/own own:x:1"} {
		req, err := http.NewRequestWithContext(ctx, "PUT", "http://example.com/path%20x", nil)
		if err != nil {
			t.Fatal(err)
		}
		if field != "" {
			req.Header.Set("Fencing-Token", field)
		}
		if _, err := client.Do(req); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{"/path%20x a%20b%2C%C3%A4:s:7", "/own own:x:1"}; !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func FuzzHeader(f *testing.F) {
	f.Add("/r", "lock", true, uint64(5), "/r lock:x:5")
	f.Add("a, b", " %", false, uint64(1), "%zz lock:x:5")
	f.Fuzz(func(t *testing.T, name, key string, shared bool, number uint64, field string) {
		token := pawl.Token{Key: key, Shared: shared, Number: number}
		h := make(http.Header)
		fencehttp.Set(h, name, token)
		gotName, gotToken, err := fencehttp.Parse(h)
		if valid := fence.Validate(name, token); (valid == nil) != (err == nil) || err == nil && (gotName != name || gotToken != token) {
			t.Fatalf("%q, %+v (%v) became %q and then %q, %+v, %v", name, token, valid, h, gotName, gotToken, err)
		}
		h.Set("Fencing-Token", field)
		if gotName, gotToken, err = fencehttp.Parse(h); err != nil {
			return
		}
		fencehttp.Set(h, gotName, gotToken)
		if name, token, err := fencehttp.Parse(h); name != gotName || token != gotToken || err != nil {
			t.Fatalf("%q is %q, %+v, and after a round trip %q, %+v, %v", field, gotName, gotToken, name, token, err)
		}
	})
}

func TestAReadUnderAnotherLockIsServedAndBindsNothing(t *testing.T) {
	for name, options := range map[string]*fencehttp.Options{"default": nil, "Lock": {Lock: func(*http.Request) string { return "lock" }}} {
		h := fencehttp.Guard(new(fence.Memory), text("ok"), options)
		afterFirstRead := http.StatusOK // without Lock, nothing says yet whose resource it is
		if options != nil {
			afterFirstRead = http.StatusPreconditionFailed
		}
		for _, step := range []struct {
			method, field string
			want          int
		}{
			{http.MethodGet, "/r other:x:9", http.StatusOK},
			{http.MethodGet, "/elsewhere lock:x:9", http.StatusOK},
			{http.MethodGet, "malformed", http.StatusOK},
			{http.MethodGet, "/r lock:x:6", http.StatusOK},
			{http.MethodPut, "/r lock:x:5", afterFirstRead},
			{http.MethodPut, "/r lock:x:6", http.StatusOK},
		} {
			r, w := httptest.NewRequest(step.method, "/r", nil), httptest.NewRecorder()
			r.Header.Set(fencehttp.Header, step.field)
			if h.ServeHTTP(w, r); w.Code != step.want {
				t.Errorf("%s: %s with %q: got %d, want %d", name, step.method, step.field, w.Code, step.want)
			}
		}
	}
}

func TestARedirectCannotTurnAWriteIntoASuccessfulRead(t *testing.T) {
	guarded := func(h http.Handler) http.Handler { return fencehttp.Guard(new(fence.Memory), h, nil) }
	redirect := func(status int) http.Handler { return http.RedirectHandler("/new", status) }
	fenced := pawl.ContextWithToken(t.Context(), pawl.Token{Key: "lock", Number: 5})
	for _, test := range []struct {
		name, method string
		ctx          context.Context
		old          http.Handler
		fails        bool
	}{
		{"moved", http.MethodPut, fenced, redirect(301), true},
		{"moved behind the guard", http.MethodPut, fenced, guarded(redirect(301)), true},
		{"a proxy's login page", http.MethodPost, fenced, redirect(302), true},
		{"found after the write", http.MethodPost, fenced, guarded(redirect(302)), false},
		{"see other", http.MethodPost, fenced, redirect(303), false},
		{"repeated as a write", http.MethodPut, fenced, redirect(308), false},
		{"a read", http.MethodGet, fenced, redirect(301), false},
		{"no token", http.MethodPut, t.Context(), redirect(301), false},
	} {
		t.Run(test.name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.Handle("/old", test.old)
			mux.Handle("/new", guarded(text("ok")))
			server := httptest.NewServer(mux)
			defer server.Close()
			r, _ := http.NewRequestWithContext(test.ctx, test.method, server.URL+"/old", strings.NewReader("data"))
			resp, err := (&http.Client{Transport: &fencehttp.Transport{}}).Do(r)
			if (err != nil) != test.fails {
				t.Fatalf("got %v, want an error: %t", err, test.fails)
			}
			if err == nil {
				defer resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					t.Errorf("got %s, want 200", resp.Status)
				}
			}
		})
	}
}
