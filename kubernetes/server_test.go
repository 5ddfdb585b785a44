package kubernetes_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/kubename"
	"github.com/pawlock/pawl/kubernetes"
)

// A server simulates the API server for the Leases of one namespace, in virtual time. The tests in
// package kubeconfig use the real one.
type server struct {
	mu       sync.Mutex
	leases   map[string]object
	revision int
	watches  map[chan []byte]string // the name of the Lease that each watch follows
	requests []string               // the verbs of the requests so far
	denied   []string               // verbs
	ahead    time.Duration          // the offset of its clock
}

type object = map[string]any

const leases = "https://api.test/apis/coordination.k8s.io/v1/namespaces/ns/leases"

func newServer() *server {
	return &server{leases: make(map[string]object), watches: make(map[chan []byte]string)}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func open(t testing.TB, transport http.RoundTripper) driver.Backend {
	b, err := kubernetes.New(&http.Client{Transport: transport}, "https://api.test/", "ns")
	must(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func verbOf(r *http.Request) string {
	switch {
	case r.Method == "PATCH" && r.URL.Query().Has("dryRun"):
		return "dry patch"
	case strings.HasPrefix(r.URL.Path, "/api/v1/"), r.URL.Query().Has("dryRun"):
		return "namespace"
	case r.URL.Query().Has("watch"):
		return "watch"
	case r.Method == "GET" && strings.HasSuffix(r.URL.Path, "/leases"):
		return "list"
	case r.Method == "POST":
		return "create"
	}
	return strings.ToLower(r.Method)
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	var in object
	if r.Body != nil {
		_ = json.NewDecoder(r.Body).Decode(&in)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	verb := verbOf(r)
	s.requests = append(s.requests, verb)
	_, name, _ := strings.Cut(r.URL.Path, "/leases/")
	if verb == "create" {
		name = text(in, "metadata", "name")
	}
	old := s.leases[name]
	switch {
	case verb == "namespace" || slices.Contains(s.denied, verb):
		return s.refuse(403, "Forbidden", `User "u" cannot `+verb+` resource "leases"`)
	case verb == "watch":
		return s.watch(r), nil
	case verb == "list":
		return s.answer(200, s.list(r.URL.Query()))
	case !kubename.IsLease(name):
		return s.refuse(422, "Invalid", "metadata.name")
	case verb == "create" && old != nil:
		return s.refuse(409, "AlreadyExists", "")
	case verb == "create":
		return s.write(name, object{"kind": "Lease", "metadata": object{"namespace": "ns", "uid": fmt.Sprint("uid", s.revision)}}, in, r)
	case old == nil:
		return s.refuse(404, "NotFound", "")
	case verb == "get", verb == "dry patch":
		return s.answer(200, old)
	}
	for _, field := range []string{"uid", "resourceVersion"} {
		if want := text(in, "metadata", field) + text(in, "preconditions", field); want != "" && want != text(old, "metadata", field) {
			return s.refuse(409, "Conflict", "")
		}
	}
	if verb == "patch" {
		return s.write(name, old, in, r)
	}
	delete(s.leases, name)
	s.announce("DELETED", name, old)
	return s.answer(200, object{"kind": "Status"})
}

func (s *server) write(name string, old, patch object, r *http.Request) (*http.Response, error) {
	l := merge(old, patch)
	size := 0
	notes, _ := field(l, "metadata", "annotations").(object)
	for name, value := range notes {
		size += len(name) + len(value.(string))
	}
	if size > 256<<10 {
		return s.refuse(422, "Invalid", "metadata.annotations: Too long")
	}
	s.revision++
	metadata := object{"resourceVersion": strconv.Itoa(s.revision)}
	if field(patch, "spec", "renewTime") != nil {
		metadata["managedFields"] = []object{{"manager": r.URL.Query().Get("fieldManager"),
			"time": s.now().Format(time.RFC3339), "fieldsV1": object{"f:spec": object{"f:renewTime": object{}}}}}
	}
	l = merge(l, object{"metadata": metadata})
	s.leases[name] = l
	s.announce("MODIFIED", name, l)
	return s.answer(200, l)
}

// merge applies a merge patch to a copy of old.
func merge(old, patch object) object {
	merged := make(object)
	maps.Copy(merged, old)
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(merged, name)
		case object:
			inner, _ := merged[name].(object)
			merged[name] = merge(inner, value)
		default:
			merged[name] = value
		}
	}
	return merged
}

func field(v any, path ...string) any {
	for _, name := range path {
		o, _ := v.(object)
		v = o[name]
	}
	return v
}

func text(v any, path ...string) string {
	s, _ := field(v, path...).(string)
	return s
}

func (s *server) list(query url.Values) object {
	limit, _ := strconv.Atoi(query.Get("limit"))
	items, next := []object{}, ""
	for _, name := range slices.Sorted(maps.Keys(s.leases)) {
		if name <= query.Get("continue") || !selects(query.Get("labelSelector"), s.leases[name]) {
			continue
		}
		if items = append(items, s.leases[name]); len(items) == limit {
			next = name
			break
		}
	}
	return object{"kind": "LeaseList", "metadata": object{"continue": next}, "items": items}
}

func selects(selector string, l object) bool {
	for term := range strings.SplitSeq(selector, ",") {
		name, bound, compares := strings.Cut(term, "<")
		value := text(l, "metadata", "labels", name)
		if value == "" || compares && (len(value) > len(bound) || len(value) == len(bound) && value >= bound) {
			return false
		}
	}
	return true
}

func (s *server) watch(r *http.Request) *http.Response {
	name := strings.TrimPrefix(r.URL.Query().Get("fieldSelector"), "metadata.name=")
	events := make(chan []byte, 4096)
	s.watches[events] = name
	if l := s.leases[name]; l != nil {
		events <- event("ADDED", l)
	}
	body, to := io.Pipe()
	go func() {
		defer to.Close()
		for {
			select {
			case e, open := <-events:
				if !open {
					return
				}
				to.Write(e)
			case <-r.Context().Done():
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.watches, events)
				return
			}
		}
	}()
	return &http.Response{StatusCode: 200, Body: body}
}

func event(kind string, l object) []byte {
	line, _ := json.Marshal(object{"type": kind, "object": l})
	return append(line, '\n')
}

func (s *server) announce(kind, name string, l object) {
	var line []byte
	for events, followed := range s.watches {
		if followed == name {
			if line == nil {
				line = event(kind, l)
			}
			events <- line
		}
	}
}

func (s *server) endWatches() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for events := range s.watches {
		close(events)
	}
	clear(s.watches)
}

func (s *server) now() time.Time { return time.Now().Add(s.ahead).UTC() }

func (s *server) refuse(code int, reason, message string) (*http.Response, error) {
	return s.answer(code, object{"kind": "Status", "reason": reason, "message": message, "details": object{"kind": "leases"}})
}

func (s *server) answer(code int, o object) (*http.Response, error) {
	body, err := json.Marshal(o)
	return &http.Response{StatusCode: code, Header: http.Header{"Date": {s.now().Format(http.TimeFormat)}}, Body: io.NopCloser(bytes.NewReader(body))}, err
}

// do sends a request as another program would, and returns the status code.
func (s *server) do(method, name string, o object) int {
	body, _ := json.Marshal(o)
	r, _ := http.NewRequest(method, strings.TrimSuffix(leases+"/"+name, "/"), bytes.NewReader(body))
	resp, _ := s.RoundTrip(r)
	return resp.StatusCode
}

func (s *server) lease(name string) object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leases[name]
}

// seen returns the verbs of the requests since the last call.
func (s *server) seen() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := s.requests
	s.requests = nil
	return seen
}
