package serve

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers/gorillamux"

	"github.com/pawlock/pawl/memory"
)

// Requests and responses match openapi.yaml, with no extra or missing field.
func TestAnswersAreAsDescribed(t *testing.T) {
	text, err := os.ReadFile("../../serve/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Fatal(err)
	}
	doc.Servers = nil // the test's paths have no server prefix
	router, err := gorillamux.NewRouter(doc)
	if err != nil {
		t.Fatal(err)
	}
	h := newHandler(t, memory.New(nil))
	described := make(map[string]bool) // the methods and paths that were tested
	send := func(method, path, body string, want int) map[string]any {
		t.Helper()
		r := newRequest(method, path, body)
		r.Header.Set("fleet-lock-protocol", "true")
		route, params, err := router.FindRoute(r)
		if err != nil {
			t.Fatalf("%s %s: %v", method, path, err)
		}
		in := &openapi3filter.RequestValidationInput{Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc}, Request: r, PathParams: params, Route: route}
		if err := openapi3filter.ValidateRequest(t.Context(), in); err != nil && want != 400 {
			t.Errorf("%s %s %s: the request is not as described: %v", method, path, body, err)
		}
		r.Body = io.NopCloser(strings.NewReader(body))
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s %s %s: got %d %s, want %d", method, path, body, w.Code, w.Body, want)
		}
		described[method+" "+route.Path] = true
		out := &openapi3filter.ResponseValidationInput{RequestValidationInput: in, Status: w.Code, Header: w.Header()}
		out.SetBodyBytes(w.Body.Bytes())
		if err := openapi3filter.ValidateResponse(t.Context(), out); err != nil {
			t.Errorf("%s %s: the answer is not as described: %v\n%s", method, path, err, w.Body)
		}
		var o map[string]any
		_ = json.Unmarshal(bytes.TrimSpace(w.Body.Bytes()), &o)
		return o
	}
	handle := func(o map[string]any) string { return `{"handle":"` + o["handle"].(string) + `"}` }

	const id = `"id":"0b1c2d3e-0000-4000-8000-000000000001"`
	first := send("POST", "/v1/acquire", `{"key":"k","ttl_ms":60000,"label":"eva"}`, 200)
	place := send("POST", "/v1/acquire", `{"key":"k","wait_ms":1,`+id+`}`, 423)
	send("GET", "/v1/locks?prefix=k", "", 200)
	send("GET", "/v1/lock?key=k", "", 200)
	send("POST", "/v1/ask", `{"key":"k","why":"please"}`, 200)
	send("POST", "/v1/renew", handle(first), 200)
	send("POST", "/v1/release", handle(place), 200)
	send("POST", "/v1/release", handle(first), 200)
	send("POST", "/v1/release", handle(first), 410)
	second := send("POST", "/v1/acquire", `{"key":"k"}`, 200)
	holder := send("GET", "/v1/lock?key=k", "", 200)["holders"].([]any)[0].(map[string]any)["holder"].(string)
	send("POST", "/v1/force-release", `{"key":"k","holder":"`+holder+`","why":"gone"}`, 200)
	send("POST", "/v1/force-release", `{"key":"k","holder":"`+holder+`"}`, 409)
	send("POST", "/v1/renew", handle(second), 410)
	send("GET", "/v1/lock?key=k", "", 200)
	send("GET", "/v1/store", "", 200)
	send("POST", "/v1/acquire", `{"key":""}`, 400)
	send("POST", "/v1/acquire", `{"key":"k","id":"worker1"}`, 400)
	send("POST", "/v1/renew", `{"handle":"x"}`, 400)
	send("POST", "/v1/withdraw", `{"key":"k",`+id+`}`, 200)
	send("GET", "/healthz", "", 200)
	send("GET", "/readyz", "", 200)
	send("POST", "/v1/acquire", `{"key":"pool","slots":3,"weight":2}`, 200)
	send("POST", "/v1/acquire", `{"key":"book","shared":true}`, 200)
	once := send("POST", "/v1/acquire", `{"key":"bill","every_ms":3600000}`, 200)
	send("POST", "/v1/acquire", `{"key":"bill","every_ms":3600000}`, 423)
	send("POST", "/v1/release", `{"retry":true,`+handle(once)[1:], 200)
	for _, machine := range []string{"m1", "m2"} {
		want := map[string]int{"m1": 200, "m2": 409}[machine]
		send("POST", "/v1/pre-reboot", `{"client_params":{"id":"`+machine+`","group":"default"}}`, want)
	}
	send("POST", "/v1/steady-state", `{"client_params":{"id":"m1","group":"default"}}`, 200)
	send("POST", "/terraform/net", `{"ID":"0b1c2d3e-0000-4000-8000-000000000001","Who":"eva"}`, 200)
	send("POST", "/terraform/net", `{"ID":"0b1c2d3e-0000-4000-8000-000000000002","Who":"bob"}`, 423)
	send("DELETE", "/terraform/net", `{"ID":"0b1c2d3e-0000-4000-8000-000000000002"}`, 409)
	send("DELETE", "/terraform/net", `{"ID":"0b1c2d3e-0000-4000-8000-000000000001"}`, 200)

	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			if name := method + " " + path; !described[name] && path != "/v1/events" { // its response is an endless stream
				t.Errorf("%s: described, and not tested here", name)
			}
		}
	}
}
