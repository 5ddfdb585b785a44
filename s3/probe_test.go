package s3_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/s3api"
	"github.com/pawlock/pawl/internal/testkit/s3test"
)

// A proxy sits in front of a server, and alters requests or responses.
type proxy func(w http.ResponseWriter, r *http.Request, server http.Handler)

func (p proxy) before(server http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p(w, r, server) })
}

func dropping(headers ...string) proxy {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		for _, name := range headers {
			r.Header.Del(name)
		}
		server.ServeHTTP(w, r)
	}
}

func answer(server http.Handler, r *http.Request) *httptest.ResponseRecorder {
	a := httptest.NewRecorder()
	server.ServeHTTP(a, r)
	return a
}

func pass(w http.ResponseWriter, a *httptest.ResponseRecorder) {
	maps.Copy(w.Header(), a.Header())
	w.WriteHeader(a.Code)
	w.Write(a.Body.Bytes())
}

// changing returns a proxy that edits the headers of each response to method that has an ETag.
func changing(method string, edit func(http.Header)) proxy {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		a := answer(server, r)
		if r.Method == method && a.Header().Get("ETag") != "" {
			edit(a.Header())
		}
		pass(w, a)
	}
}

// caching returns a proxy that caches the first GET response with the given status for each path,
// forever.
func caching(status int) proxy {
	var kept sync.Map
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		a := answer(server, r)
		if old, ok := kept.Load(r.URL.Path); ok && r.Method == http.MethodGet {
			a = old.(*httptest.ResponseRecorder)
		} else if r.Method == http.MethodGet && a.Code == status {
			kept.Store(r.URL.Path, a)
		}
		pass(w, a)
	}
}

// eachStart runs f on an empty server, and on one where all probe objects already exist.
func eachStart(t *testing.T, name string, f func(*testing.T, *s3test.Server)) {
	for start, probes := range map[string]int{"new": 0, "used": 256} {
		inVirtualTime(t, name+"/"+start, func(t *testing.T) {
			server := new(s3test.Server)
			for i := range probes {
				server.Set(fmt.Sprint("probes/", i), s3api.ProbeMark+"}")
			}
			f(t, server)
		})
	}
}

func TestAServerThatCannotKeepLocksIsRefusedBeforeTheFirstGrant(t *testing.T) {
	for name, test := range map[string]struct {
		proxy func() proxy
		word  string
	}{
		"it ignores both conditions": {func() proxy { return dropping("If-Match", "If-None-Match") }, "ignores If-None-Match"},
		"it ignores If-None-Match":   {func() proxy { return dropping("If-None-Match") }, "ignores If-None-Match"},
		"it ignores If-Match":        {func() proxy { return dropping("If-Match") }, "ignores If-Match"},
		"it takes no ETag in quotes, and ignores one without": {func() proxy {
			return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
				if strings.Contains(r.Header.Get("If-Match"), `"`) {
					s3test.Fail(w, 412, "PreconditionFailed")
					return
				}
				dropping("If-Match")(w, r, server)
			}
		}, "ignores If-Match"},
		"it says that it has no If-Match": {func() proxy {
			return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
				if r.Header.Get("If-Match") != "" {
					s3test.Fail(w, 501, "NotImplemented")
					return
				}
				server.ServeHTTP(w, r)
			}
		}, "conditional writes"},
		"it refuses a write, and carries it out": {func() proxy {
			return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
				body, _ := io.ReadAll(r.Body)
				r.Body = io.NopCloser(strings.NewReader(string(body)))
				a := answer(server, r)
				if a.Code == 412 {
					server.(*s3test.Server).Set(strings.TrimPrefix(r.URL.Path, "/locks/"), string(body))
				}
				pass(w, a)
			}
		}, "reported as rejected"},
		"a proxy changes the ETag": {func() proxy {
			return changing("GET", func(h http.Header) { h.Set("ETag", strings.TrimSuffix(h.Get("ETag"), `"`)+`-gzip"`) })
		}, "ETag"},
		"a proxy drops the ETag of a read":  {func() proxy { return changing("GET", func(h http.Header) { h.Del("ETag") }) }, "ETag"},
		"a proxy drops the ETag of a write": {func() proxy { return changing("PUT", func(h http.Header) { h.Del("ETag") }) }, "ETag"},
		"an ETag matches everything":        {func() proxy { return changing("GET", func(h http.Header) { h.Set("ETag", "*") }) }, "ETag"},
		"a proxy compresses":                {func() proxy { return changing("GET", func(h http.Header) { h.Set("Content-Encoding", "gzip") }) }, "compression"},
		"a cache tells its age":             {func() proxy { return changing("GET", func(h http.Header) { h.Set("Age", "3") }) }, "cache"},
		"a cache keeps objects":             {func() proxy { return caching(200) }, "cache"},
	} {
		eachStart(t, name, func(t *testing.T, server *s3test.Server) {
			b := connect(t, test.proxy().before(server))
			for range 3 {
				if _, err := b.Acquire(t.Context(), mutex("k")); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), test.word) {
					t.Errorf("got %v, want ErrUnsupported with %q", err, test.word)
				}
			}
			if locks := server.Objects("locks/"); len(locks) > 0 {
				t.Errorf("got the objects %v, want no lock", locks)
			}
		})
	}
}

func TestACacheOfMissingObjectsIsRefused(t *testing.T) {
	if _, err := connect(t, caching(404).before(new(s3test.Server))).Acquire(t.Context(), mutex("k")); !errors.Is(err, driver.ErrUnsupported) {
		t.Errorf("got %v, want ErrUnsupported", err)
	}
}

func TestLocksWorkWithHarmlessHabitsOfServers(t *testing.T) {
	for name, p := range map[string]proxy{
		"weak ETags":           changing("GET", func(h http.Header) { h.Set("ETag", "W/"+h.Get("ETag")) }),
		"ETags without quotes": changing("PUT", func(h http.Header) { h.Set("ETag", strings.Trim(h.Get("ETag"), `"`)) }),
		"If-Match only without quotes": func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			if match := r.Header.Get("If-Match"); match != "" {
				r.Header.Set("If-Match", `"`+match+`"`)
			}
			server.ServeHTTP(w, r)
		},
		"each request arrives twice": twice,
	} {
		eachStart(t, name, func(t *testing.T, server *s3test.Server) { lockTwice(t, p.before(server)) })
	}
}

// twice is a proxy that sends each request twice, and returns the second response.
func twice(w http.ResponseWriter, r *http.Request, server http.Handler) {
	do := s3test.Prepare(server, r)
	do()
	resp := do()
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	io.Copy(w, resp.Body)
}

// lockTwice checks that two clients of h can hold one lock in turn, and exclude each other.
func lockTwice(t *testing.T, h http.Handler) {
	t.Helper()
	a, b := connect(t, h), connect(t, h)
	for range 2 {
		c := acquire(t, a, "k")
		if _, err := b.Acquire(t.Context(), mutex("k")); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("the second client: got %v, want ErrHeld", err)
		}
		time.Sleep(time.Minute)
		if _, err := a.Renew(t.Context(), c); err != nil {
			t.Errorf("renew: %v", err)
		}
		if err := a.Release(t.Context(), c); err != nil {
			t.Errorf("release: %v", err)
		}
		a, b = b, a
	}
}

// Each write of the probe in turn gets an error that does not show whether the server checked its
// condition.
func TestAnInconclusiveProbeGrantsNothingAndIsRetried(t *testing.T) {
	doubts := map[int]string{500: "InternalError", 200: "InternalError", 409: "ConditionalRequestConflict", 404: "NoSuchKey", 400: "RequestTimeout", 503: "SlowDown"}
	for status, code := range doubts {
		for _, ignored := range []string{"", "If-Match", "If-None-Match"} {
			for first := 1; first <= 4; first++ {
				eachStart(t, fmt.Sprint(status, "/", ignored, "/", first), func(t *testing.T, server *s3test.Server) {
					writes, healed := 0, false
					b := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if isProbe(r) && r.Method == http.MethodPut {
							if writes++; writes >= first && !healed {
								s3test.Fail(w, status, code)
								return
							}
						}
						dropping(ignored)(w, r, server)
					}))
					c := mutex("k")
					_, err := b.Acquire(t.Context(), c)
					if writes >= first && (!errors.Is(err, driver.ErrRefused) || len(server.Objects("locks/")) > 0) {
						t.Fatalf("in doubt: got %v and the objects %v, want ErrRefused and no lock", err, server.Objects("locks/"))
					}
					healed = true
					if _, err = b.Acquire(t.Context(), c); ignored == "" && err != nil || ignored != "" && !errors.Is(err, driver.ErrUnsupported) {
						t.Errorf("afterwards: got %v on a server that ignores %q", err, ignored)
					}
				})
			}
		}
	}
}

// No single attempt has enough time for the whole probe.
func TestTheProbeGoesOnOverSeveralAttempts(t *testing.T) {
	eachStart(t, "slow", func(t *testing.T, server *s3test.Server) {
		b := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Second)
			server.ServeHTTP(w, r)
		}))
		var err error
		for range 4 {
			ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
			defer cancel()
			if _, err = b.Acquire(ctx, mutex("k")); err == nil {
				return
			}
		}
		t.Errorf("got %v, want a grant within four attempts", err)
	})
}

func TestManyClientsCanStartAtOnce(t *testing.T) {
	eachStart(t, "crowd", func(t *testing.T, server *s3test.Server) {
		slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(30 * time.Millisecond)
			server.ServeHTTP(w, r)
		})
		var all sync.WaitGroup
		for i := range 500 {
			all.Go(func() {
				if _, err := connect(t, slow).Acquire(t.Context(), mutex(fmt.Sprint(i))); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}

func TestTheProbeOverwritesNoObjectOfAnotherProgram(t *testing.T) {
	server := new(s3test.Server)
	for i := range 256 {
		server.Set(fmt.Sprint("probes/", i), "data")
	}
	server.Requests()
	_, err := connect(t, server).Acquire(t.Context(), mutex("k"))
	if _, puts := server.Requests(); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "another program") || puts > 0 {
		t.Errorf("got %v after %d writes, want ErrUnsupported after none", err, puts)
	}
}

func TestReadersWriteNothing(t *testing.T) {
	server := new(s3test.Server)
	b := connect(t, server)
	if _, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); err != nil {
		t.Fatal(err)
	}
	listed(t, b, "")
	if gets, puts := server.Requests(); gets != 2 || puts != 0 {
		t.Errorf("got %d reads and %d writes, want 2 and 0", gets, puts)
	}
}
