package serve_test

import (
	"net/http"
	"testing"

	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

func withUsers(t *testing.T) *serve.Handler {
	roles := map[string]serve.Role{"anna": serve.Operator, "ben": serve.Operator, "guest": serve.Viewer}
	return newHandler(t, memory.New(nil), &serve.Options{Authorize: func(r *http.Request) (string, serve.Role) {
		return r.Header.Get("User"), roles[r.Header.Get("User")]
	}})
}

func TestIDBelongsToItsUser(t *testing.T) {
	h := withUsers(t)
	acquire := func(status int, user, id string) object {
		t.Helper()
		got, o := do(t, h, withHeader(request("POST", "/v1/acquire", object{"key": "k", "label": "l", "id": id}), "User", user))
		if got != status {
			t.Fatalf("%s with id %s: got %d %v, want %d", user, id, got, o, status)
		}
		return o
	}
	const id = "5f0c1d7e9a3b4c6d8e2f1a0b7c9d3e4f"
	first := acquire(200, "anna", id)
	holder := acquire(423, "ben", id)["holders"].([]any)[0].(map[string]any)["holder"].(string)
	shown := holder[len("l/"):][:len(id)]
	acquire(423, "ben", shown)
	acquire(423, "anna", shown)
	if again := acquire(200, "anna", id); again["token"] != first["token"] {
		t.Errorf("the repeat got %v, want the token of %v", again, first)
	}
}

func TestFleetLockRefusals(t *testing.T) {
	for user, kind := range map[string]string{"": "unauthorized", "guest": "forbidden"} {
		_, o := do(t, withUsers(t), withHeader(request("POST", "/v1/pre-reboot", "{}"), "User", user))
		if o["kind"] != kind || o["value"] == nil || o["error"] == nil {
			t.Errorf("got %v, want kind %s, value and error", o, kind)
		}
	}
}

func TestEncodingOfRequests(t *testing.T) {
	h := newHandler(t, memory.New(nil), nil)
	want(t, 400, h, "POST", "/v1/acquire", "{\"key\":\"M\xfcller\"}")
	want(t, 200, h, "POST", "/v1/acquire", "\ufeff"+`{"key":"Müller"}`)
	want(t, 423, h, "POST", "/v1/acquire", `{"key":"M\u00fcller"}`)
}
