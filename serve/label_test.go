package serve_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

func TestACallerWithoutALabelIsShownByItsAddress(t *testing.T) {
	store := memory.New(nil)
	h, err := serve.New(store, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	const id = `,"id":"0b1c2d3e-0000-4000-8000-000000000001"`
	for _, test := range []struct{ key, fields, from, want string }{
		{"a", "", "192.0.2.7:4000", "192.0.2.7"},
		{"b", "", "[2001:db8::7]:4000", "[2001:db8::7]"},
		{"c", `,"label":"ann"`, "192.0.2.7:4000", "ann"},
		{"d", "", "@", ""},
		{"e", id, "192.0.2.7:4000", "192.0.2.7"},
		{"e", id, "192.0.2.8:4000", "192.0.2."}, // a retry from another address finds the same claim
	} {
		r := httptest.NewRequest(http.MethodPost, "http://localhost/v1/acquire", strings.NewReader(`{"ttl_ms":3600000,"key":"`+test.key+`"`+test.fields+"}"))
		r.Header.Set("Content-Type", "application/json")
		r.RemoteAddr = test.from
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		state, err := store.Inspect(t.Context(), test.key, driver.Query{Limit: 2, AllowStale: true})
		if w.Code != http.StatusOK || err != nil || len(state.Holders) != 1 || !strings.HasPrefix(state.Holders[0].Label, test.want) {
			t.Errorf("%+v: got %d %s and %+v, %v, want one holder with that label", test, w.Code, w.Body, state, err)
		}
	}
}
