package serve_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/lendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// Under Fiber's adaptor, the path, the query and the headers of a request are only lent.
func TestBorrowedStringsOfARequestStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var user, key string
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		b.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			key = c.Key
			return b.Backend.Acquire(ctx, c)
		}
		h := newHandler(t, b, &serve.Options{
			Authorize: func(r *http.Request) (string, serve.Role) { return r.Header.Get("User"), serve.Operator },
			Prefixes:  func(name string) []string { user = name; return []string{""} },
		})
		lendtest.Handle(func(lend func(string) string) {
			r := withHeader(request("LOCK", "/terraform/prod", infoOf(uuid1, "eva")), "User", lend("eva"))
			r.URL.Path = lend(r.URL.Path)
			h.ServeHTTP(httptest.NewRecorder(), r)
		})
		if user != "eva" || key != "terraform/prod" {
			t.Errorf("got the user %q and the key %q, want eva and terraform/prod", user, key)
		}
	})
}
