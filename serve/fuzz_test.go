package serve_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/memory"
)

// FuzzRequests sends arbitrary requests to the handler. Every response must be well-formed, and no GET
// may reveal a lock's handle.
func FuzzRequests(f *testing.F) {
	h := newHandler(f, memory.New(nil), nil)
	handle := want(f, 200, h, "POST", "/v1/acquire", object{"key": "k", "ttl_ms": 600_000, "label": "<b>é\u202e"})["handle"].(string)
	for _, seed := range [][4]string{
		{"GET", "/", "", ""},
		{"GET", "/assets/../../go.mod", "", ""},
		{"GET", "/openapi.yaml", "", ""},
		{"GET", "/v1/locks", "prefix=%ff", ""},
		{"GET", "/v1/lock", "key=k", ""},
		{"GET", "/v1/lock", "key=%00;key=", ""},
		{"GET", "/v1/events", "prefix=k", ""},
		{"GET", "/v1/store", "", ""},
		{"POST", "/v1/acquire", "", `{"key":"k","ttl_ms":1,"wait_ms":60000,"label":"x/y","id":"` + uuid1 + `"}`},
		{"POST", "/v1/acquire", "", `{"key":"j","ttl_ms":9223372036854775807,"wait_ms":-9223372036854775808}`},
		{"POST", "/v1/acquire", "", `{"key":"j","ttl_ms":9223372036854776,"id":"` + uuid1 + `"}`},
		{"POST", "/v1/acquire", "", `{"key":"\ud83d\udc3e","slots":2.0,"every_ms":1e3}`},
		{"POST", "/v1/renew", "", `{"handle":"` + handle + `"}`},
		{"POST", "/v1/renew", "", `{"handle":"pawl1.e30"}`},
		{"POST", "/v1/release", "", `{"handle":"pawl1.eyJiIjoibWVtb3J5IiwiayI6ImsifQ"}`},
		{"POST", "/v1/ask", "", `{"key":"k","why":"\u0000"}`},
		{"POST", "/v1/force-release", "", `{"key":"k","holder":"foreign-","why":"w"}`},
		{"POST", "/v1/pre-reboot", "", `{"client_params":{"id":"a","group":"b"}}`},
		{"POST", "/v1/steady-state", "", `{"client_params":{"id":"a\n","group":"b"}}`},
		{"LOCK", "/terraform/a//b/../c", "", `{"ID":"` + uuid1 + `","Who":" terraform ","Created":"x"}`},
		{"LOCK", "/terraform/", "", `{"ID":"` + uuid1 + `","Who":"\ud800"}`},
		{"UNLOCK", "/terraform/k", "", ""},
		{"DELETE", "/terraform/k", "", `{"ID":"` + uuid1 + `"}`},
	} {
		f.Add(seed[0], seed[1], seed[2], seed[3])
	}
	f.Fuzz(func(t *testing.T, method, path, query, body string) {
		if method == "" || strings.ContainsAny(method, " \r\n\t") {
			return
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		r := request("POST", "/", body).WithContext(ctx)
		r.Header.Set("fleet-lock-protocol", "true")
		r.Method, r.URL = method, &url.URL{Path: path, RawQuery: query}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		text := w.Body.String()
		if w.Code < 200 || w.Code == http.StatusInternalServerError || w.Code > 504 {
			t.Errorf("got %d %s", w.Code, text)
		}
		if w.Header().Get("Content-Type") == "application/json" && !json.Valid(w.Body.Bytes()) {
			t.Errorf("got %q, want JSON", text)
		}
		if method == "GET" && strings.Contains(text, "pawl1.") {
			t.Errorf("got %q, which has a handle in it", text)
		}
		noCORS(t, w)
	})
}
