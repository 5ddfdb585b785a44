// Package s3test is an in-memory server that behaves as the Amazon S3 documentation describes. Tests
// use it with a virtual clock, and for faults that no real server produces on demand. It does not
// check signatures.
package s3test

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"
)

// URL is the URL of the only bucket, for a client whose transport is the [Server].
const URL = "http://s3.test/locks"

// A Server serves the bucket "locks". The zero value is an empty server that is ready to use.
type Server struct {
	mu       sync.Mutex
	objects  map[string][]byte // guarded by mu
	requests map[string]int    // by method; guarded by mu
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects == nil {
		s.objects, s.requests = make(map[string][]byte), make(map[string]int)
	}
	s.requests[r.Method]++
	w.Header().Set("Server", cmp.Or(w.Header().Get("Server"), "AmazonS3"))
	bucket, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	data, exists := s.objects[name]
	switch match := r.Header.Get("If-Match"); {
	case bucket != "locks":
		Fail(w, http.StatusNotFound, "NoSuchBucket")
	case name == "" && r.URL.Query().Has("list-type"):
		s.list(w, r)
	case name == "":
		Fail(w, http.StatusNotImplemented, "NotImplemented")
	case r.Method == http.MethodDelete:
		delete(s.objects, name)
		w.WriteHeader(http.StatusNoContent)
	case !exists && (r.Method == http.MethodGet || match != ""):
		Fail(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		w.Header().Set("ETag", etag(data))
		w.Write(data)
	case exists && r.Header.Get("If-None-Match") == "*", match != "" && match != etag(data):
		Fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		s.objects[name] = body
		w.Header().Set("ETag", etag(body))
	}
}

func etag(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }

// pageSize is small, so that most tests of listings get several pages.
const pageSize = 7

func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	type content struct{ Key string }
	var page struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		Contents              []content
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
	}
	const mark = "+/= " // real AWS tokens contain the first three characters
	query := r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		rest, ok := strings.CutPrefix(name, query.Get("prefix"))
		if !ok || mark+name <= query.Get("continuation-token") || strings.Contains(rest, cmp.Or(query.Get("delimiter"), "\x00")) {
			continue
		}
		if len(page.Contents) == pageSize {
			page.IsTruncated, page.NextContinuationToken = true, mark+page.Contents[pageSize-1].Key
			break
		}
		page.Contents = append(page.Contents, content{name})
	}
	xml.NewEncoder(w).Encode(page)
}

// Secret appears in the body of each error, at the place where AWS may quote the session token.
const Secret = "MARKER"

// Fail writes an S3 error response.
func Fail(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "%s<Error><Code>%s</Code><Message>It is so.</Message><Token-0>%s</Token-0></Error>", xml.Header, code, Secret)
}

// Objects returns the content of all objects whose names begin with prefix.
func (s *Server) Objects(prefix string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := make(map[string]string)
	for name, data := range s.objects {
		if strings.HasPrefix(name, prefix) {
			found[name] = string(data)
		}
	}
	return found
}

// Set creates or overwrites an object.
func (s *Server) Set(name, content string) {
	s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, URL+"/"+name, strings.NewReader(content)))
}

// Requests returns the number of reads and writes since it was last called.
func (s *Server) Requests() (gets, puts int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer clear(s.requests)
	return s.requests[http.MethodGet], s.requests[http.MethodPut]
}

// A Transport adapts a function to http.RoundTripper.
type Transport func(*http.Request) (*http.Response, error)

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

// Client returns a client whose requests go to h, without a network.
func Client(h http.Handler) *http.Client {
	return &http.Client{Transport: Transport(func(r *http.Request) (*http.Response, error) {
		if err := r.Context().Err(); err != nil {
			return nil, err
		}
		return Prepare(h, r)(), nil
	})}
}

// Prepare reads the body of r, and returns a function that passes the request to h. That function can
// be called later, and more than once.
func Prepare(h http.Handler, r *http.Request) func() *http.Response {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
		r.Body.Close()
	}
	r = r.Clone(r.Context())
	return func() *http.Response {
		copied, w := r.Clone(r.Context()), httptest.NewRecorder()
		copied.Body = io.NopCloser(bytes.NewReader(body))
		h.ServeHTTP(w, copied)
		resp := w.Result()
		if _, set := resp.Header["Date"]; !set {
			resp.Header.Set("Date", time.Now().UTC().Format(http.TimeFormat))
		}
		return resp
	}
}
