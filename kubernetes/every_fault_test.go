package kubernetes_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The test injects no stale reads, because a get without a resourceVersion is never served from a
// cache. A sweep's requests come at no fixed point of a scenario, so sweep_test.go tests their faults.
func TestEveryFaultAtEveryRequest(t *testing.T) {
	testserver.Needs(t, testserver.NoRaceDetector)
	faulttest.RunVirtual(t, func(*testing.T) faulttest.Connect {
		s := newServer()
		return func(t *testing.T, in *faulttest.Injector) driver.Backend {
			return open(t, roundTripper(func(r *http.Request) (*http.Response, error) {
				verb, send := verbOf(r), repeatable(s, r)
				switch {
				case in == nil, verb == "list", verb == "delete":
					return s.RoundTrip(r)
				case r.URL.Query().Has("resourceVersion") && verb != "watch":
					t.Errorf("got %s, which a cache may answer", r.URL)
				case verb == "watch":
					resp, err := s.RoundTrip(r)
					if err == nil {
						resp.Body = &events{Closer: resp.Body, lines: bufio.NewReader(resp.Body), stream: in.Stream()}
					}
					return resp, err
				}
				return faulttest.Send(r.Context(), in, faulttest.Request[*http.Response]{Name: verb, ReadOnly: r.Method == "GET",
					Do: func(context.Context) (*http.Response, error) { return send() },
				})
			}))
		}
	})
}

// repeatable returns a function that sends a copy of r, even after the caller of r has given up.
func repeatable(to http.RoundTripper, r *http.Request) func() (*http.Response, error) {
	var body []byte
	if r.GetBody != nil {
		reader, _ := r.GetBody()
		body, _ = io.ReadAll(reader)
	}
	return func() (*http.Response, error) {
		again := r.Clone(context.Background())
		again.Body = io.NopCloser(bytes.NewReader(body))
		return to.RoundTrip(again)
	}
}

// events is the body of a watch response, with the faults of a faulttest scenario applied to its
// events.
type events struct {
	io.Closer
	lines   *bufio.Reader
	stream  *faulttest.Stream
	pending bytes.Buffer
}

func (e *events) Read(p []byte) (int, error) {
	for e.pending.Len() == 0 {
		line, err := e.lines.ReadBytes('\n')
		if err != nil {
			return 0, err
		}
		e.pending.Write(bytes.Repeat(line, e.stream.Copies("event")))
	}
	return e.pending.Read(p)
}
