package s3_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/s3"
)

// The tests in this package run in virtual time. The tests on a real server are in package awsconfig,
// which can sign requests.

func open(t *testing.T, client *http.Client, prefix string) driver.Backend {
	t.Helper()
	b, err := s3.New(client, s3test.URL, &s3.Options{Prefix: prefix})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func connect(t *testing.T, h http.Handler) driver.Backend {
	t.Helper()
	return open(t, s3test.Client(h), "")
}

func inVirtualTime(t *testing.T, name string, f func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

func mutex(key string) driver.Claim {
	return driver.Claim{Key: key, ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
}

func acquire(t *testing.T, b driver.Backend, key string) driver.Claim {
	t.Helper()
	c := mutex(key)
	var err error
	if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestConformance(t *testing.T) {
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			server, stalls := new(s3test.Server), make(map[driver.Backend]*backendtest.Delay)
			return drivertest.Store{
				Connect: func() driver.Backend {
					delay := new(backendtest.Delay)
					b := open(t, stalling(server, delay), "a/b")
					stalls[b] = delay
					return b
				},
				Stall: func(b driver.Backend, d time.Duration) { stalls[b].Stall(d) },
				Forget: func(string) {
					for name := range server.Objects("") {
						server.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodDelete, s3test.URL+"/"+name, nil))
					}
				},
			}
		},
		Wrap: synctest.Test, TTL: time.Second,
		Prompt: 4 * time.Second, // a client that has not watched a claim sees it expire 3 s late
	})
}

// stalling returns a client whose requests reach h after delay, even if their caller has given up by
// then.
func stalling(h http.Handler, delay *backendtest.Delay) *http.Client {
	return &http.Client{Transport: s3test.Transport(func(r *http.Request) (*http.Response, error) {
		if err := r.Context().Err(); err != nil {
			return nil, err
		}
		do := s3test.Prepare(h, r)
		return backendtest.Send(r.Context(), delay, func() (*http.Response, error) { return do(), nil })
	})}
}

func TestRecipes(t *testing.T) {
	recipetest.Run(t, recipetest.Harness{
		New: func(t *testing.T) func() driver.Backend {
			server := new(s3test.Server)
			return func() driver.Backend { return connect(t, server) }
		},
		Wrap: synctest.Test,
	})
}

// The probe's requests get no faults here, because they are the same in each scenario. They have their
// own tests.
func TestEveryFaultAtEveryRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	faulttest.RunVirtual(t, func(*testing.T) faulttest.Connect {
		server := new(s3test.Server)
		return func(t *testing.T, in *faulttest.Injector) driver.Backend {
			return open(t, &http.Client{Transport: s3test.Transport(func(r *http.Request) (*http.Response, error) {
				do := s3test.Prepare(server, r)
				if isProbe(r) {
					return do(), nil
				}
				return faulttest.Send(r.Context(), in, faulttest.Request[*http.Response]{
					Name: strings.ToLower(r.Method), ReadOnly: r.Method == http.MethodGet,
					Do: func(context.Context) (*http.Response, error) { return do(), nil },
				})
			})}, "")
		}
	})
}

func isProbe(r *http.Request) bool { return strings.Contains(r.URL.Path, "/probes/") }

func writesLock(r *http.Request) bool { return r.Method == http.MethodPut && !isProbe(r) }
