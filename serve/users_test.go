package serve_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// teams returns options with the tests' users. A request names its user in the User header.
func teams() *serve.Options {
	roles := map[string]serve.Role{"anna": serve.Operator, "ben": serve.Operator, "guest": serve.Viewer, "ci": serve.Locker, "shop": serve.Operator}
	return &serve.Options{
		Authorize: func(r *http.Request) (string, serve.Role) { return r.Header.Get("User"), roles[r.Header.Get("User")] },
		Prefixes: func(user string) []string {
			if user == "shop" {
				return []string{"shop/eu/", "shop/", "cart/", "empty/"}
			}
			return []string{""}
		},
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }),
	}
}

func withUsers(t *testing.T) *serve.Handler { return newHandler(t, memory.New(nil), teams()) }

// as wraps h so that all requests come from user.
func as(user string, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, withHeader(withHeader(r, "User", user), "fleet-lock-protocol", "true"))
	})
}

func firstHolder(o object) object { return o["holders"].([]any)[0].(map[string]any) }

func machine(id string) object { return object{"client_params": object{"id": id, "group": "g"}} }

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

func TestOnlyItsUserWithdrawsAClaim(t *testing.T) {
	h := withUsers(t)
	ci, anna := as("ci", h), as("anna", h)
	once := object{"key": "k", "every_ms": 3600_000, "id": uuid1}
	want(t, 200, ci, "POST", "/v1/acquire", once)
	want(t, 400, ci, "POST", "/v1/withdraw", object{"key": "k"})
	want(t, 200, anna, "POST", "/v1/withdraw", once)
	want(t, 423, anna, "POST", "/v1/acquire", object{"key": "k"})
	want(t, 200, ci, "POST", "/v1/withdraw", once)
	want(t, 200, anna, "POST", "/v1/acquire", object{"key": "k"})
}

func TestALockerBreaksNoLock(t *testing.T) {
	h := withUsers(t)
	anna, ci := as("anna", h), as("ci", h)
	own := object{"handle": want(t, 200, ci, "POST", "/v1/acquire", object{"key": "k"})["handle"]}
	want(t, 200, ci, "POST", "/v1/renew", own)
	want(t, 200, ci, "POST", "/v1/release", own)
	want(t, 200, anna, "POST", "/v1/acquire", object{"key": "k"})
	holder := firstHolder(want(t, 200, ci, "GET", "/v1/lock?key=k", nil))["holder"]
	want(t, 403, ci, "POST", "/v1/force-release", object{"key": "k", "holder": holder})
	want(t, 403, ci, "POST", "/v1/ask", object{"key": "k"})

	info := infoOf(uuid1, "eva")
	want(t, 200, anna, "LOCK", "/terraform/x", info)
	want(t, 423, ci, "LOCK", "/terraform/x", info)
	for _, body := range []any{info, object{"ID": uuid1}, "{}", nil} {
		want(t, 403, ci, "UNLOCK", "/terraform/x", body)
	}
	want(t, 200, anna, "UNLOCK", "/terraform/x", info)
	want(t, 200, ci, "LOCK", "/terraform/x", info)
	want(t, 200, ci, "UNLOCK", "/terraform/x", nil) // force-unlocks its own lock, as after a killed run

	want(t, 200, ci, "POST", "/v1/pre-reboot", machine("m1"))
	want(t, 409, anna, "POST", "/v1/pre-reboot", machine("m1"))
	want(t, 403, anna, "POST", "/v1/steady-state", machine("m1"))
	want(t, 200, ci, "POST", "/v1/steady-state", machine("m1"))
	want(t, 200, anna, "POST", "/v1/pre-reboot", machine("m2"))
}

func TestPrefixesBoundEveryRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := teams()
		var removed atomic.Bool
		prefixes := o.Prefixes
		o.Prefixes = func(user string) []string {
			if removed.Load() {
				return nil
			}
			return prefixes(user)
		}
		h := newHandler(t, memory.New(nil), o)
		anna, shop := as("anna", h), as("shop", h)
		want(t, 200, shop, "POST", "/v1/acquire", object{"key": "shop/eu/1"})
		want(t, 200, shop, "POST", "/v1/acquire", object{"key": "cart/1"})
		hers := object{"handle": want(t, 200, anna, "POST", "/v1/acquire", object{"key": "secret"})["handle"]}
		force := object{"key": "secret", "holder": firstHolder(want(t, 200, anna, "GET", "/v1/lock?key=secret", nil))["holder"]}
		for route, body := range map[string]any{
			"POST /v1/acquire": object{"key": "shop"}, "POST /v1/renew": hers, "POST /v1/release": hers,
			"POST /v1/withdraw": object{"key": "secret", "id": uuid1},
			"POST /v1/ask":      object{"key": "secret"}, "POST /v1/force-release": force,
			"POST /v1/pre-reboot": machine("m"), "POST /v1/steady-state": machine("m"),
			"LOCK /terraform/x": infoOf(uuid1, "eva"), "UNLOCK /terraform/x": nil,
			"GET /v1/lock?key=secret": nil, "GET /metrics": nil,
		} {
			method, path, _ := strings.Cut(route, " ")
			want(t, 403, shop, method, path, body)
		}
		want(t, 200, anna, "GET", "/metrics", nil)
		keys := func(text any) string {
			return strings.Join(regexp.MustCompile(`secret|shop/eu/1|cart/1`).FindAllString(fmt.Sprint(text), -1), " ")
		}
		for prefix, shown := range map[string]string{"": "cart/1 shop/eu/1", "s": "shop/eu/1", "shop/e": "shop/eu/1", "secret": ""} {
			list := want(t, 200, shop, "GET", "/v1/locks?prefix="+prefix, nil)
			events := drain(serveOn(t, shop).events(t, "?prefix="+prefix))
			if keys(list) != shown || keys(events) != shown || !slices.Contains(events, "event: locks") {
				t.Errorf("prefix %q: got %v and %v, want %q", prefix, list, events, shown)
			}
		}
		want(t, 200, anna, "POST", "/v1/force-release", force)
		if all, own := want(t, 200, anna, "GET", "/v1/store", nil), want(t, 200, shop, "GET", "/v1/store", nil); keys(all) != "secret" || keys(own) != "" {
			t.Errorf("got %v and %v, want the forced release only in the first", all, own)
		}
		lines := serveOn(t, shop).events(t, "")
		drain(lines)
		removed.Store(true)
		time.Sleep(2 * time.Second)
		if got := drain(lines); !slices.Equal(got, []string{"end"}) {
			t.Errorf("without rights the stream has %v, want its end", got)
		}
	})
}

// A FleetLock machine can't release a lock whose label merely equals its ID, and the name that is
// displayed for a holder can't be used as its ID.
func TestDisplayedNamesCannotActAsFleetLockOrTerraformIDs(t *testing.T) {
	h := as("", newHandler(t, memory.New(nil), nil))
	own := want(t, 200, h, "POST", "/v1/acquire", object{"key": "fleetlock/g", "label": "freeze", "ttl_ms": 7 * 24 * 3600_000})
	want(t, 409, h, "POST", "/v1/pre-reboot", machine("freeze"))
	want(t, 200, h, "POST", "/v1/steady-state", machine("freeze"))
	want(t, 200, h, "POST", "/v1/release", object{"handle": own["handle"]})
	const id = "7be04f1a92c35d68e0a1b2c3d4e5f607"
	want(t, 200, h, "POST", "/v1/pre-reboot", machine(id))
	for _, o := range []object{
		want(t, 409, h, "POST", "/v1/pre-reboot", machine("other")),
		want(t, 423, h, "POST", "/v1/acquire", object{"key": "fleetlock/g"}),
		want(t, 200, h, "GET", "/v1/locks", nil),
	} {
		if text := fmt.Sprint(o); strings.Contains(text, id) || !strings.Contains(text, id[:8]) {
			t.Errorf("got %s, want only the start of %s", text, id)
		}
	}
	for path, info := range map[string]object{"/terraform/a": infoOf(uuid1, "eva"), "/terraform/b": {"ID": uuid1}} {
		want(t, 200, h, "LOCK", path, info)
		shown := want(t, 423, h, "LOCK", path, infoOf(uuid2, "bob"))
		want(t, 423, h, "LOCK", path, shown)
		delete(shown, "Created")
		want(t, 423, h, "LOCK", path, shown)
		want(t, 200, h, "UNLOCK", path, object{"ID": shown["ID"]})
	}
	if forced := want(t, 200, h, "GET", "/v1/store", nil)["forced"].([]any); len(forced) != 2 {
		t.Errorf("got %v, want both force-unlocks", forced)
	}
}

func TestNoAnswerShowsTheSecretOfAClient(t *testing.T) {
	b := memory.New(nil)
	h := newHandler(t, b, nil)
	identity := driver.NewIdentity("web:1")
	for range 150 { // more holders than one Inspect returns
		if _, err := b.Acquire(t.Context(), driver.Claim{Key: "terraform/k", ID: identity.Next(), Weight: 1, Capacity: 200, TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
	}
	list := want(t, 200, h, "GET", "/v1/locks", nil)
	want(t, 200, h, "POST", "/v1/force-release", object{"key": "terraform/k", "holder": list["locks"].([]any)[149].(map[string]any)["holder"]})
	id, _ := driver.ParseID(identity.Next())
	for _, o := range []object{
		list,
		want(t, 200, h, "GET", "/v1/lock?key=terraform/k", nil),
		want(t, 200, h, "GET", "/v1/store", nil),
		want(t, 423, h, "POST", "/v1/acquire", object{"key": "terraform/k"}),
		want(t, 423, h, "LOCK", "/terraform/k", infoOf(uuid1, "eva")),
		want(t, 409, h, "UNLOCK", "/terraform/k", infoOf(uuid1, "eva")),
	} {
		if text := fmt.Sprint(o); strings.Contains(text, id.Client[20:]) || !strings.Contains(text, id.Client[:8]) {
			t.Errorf("got %.300s, want only the start of %s", text, id.Client)
		}
	}
}
