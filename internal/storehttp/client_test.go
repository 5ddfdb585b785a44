package storehttp_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/storehttp"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A script responds to each request with its next step, and then repeats the last step.
type script struct {
	steps []step
	start time.Time
	at    []time.Duration // the time of each request, since start
}

type step struct {
	status int
	header []string // alternating names and values
}

func (s *script) RoundTrip(r *http.Request) (*http.Response, error) {
	next := s.steps[min(len(s.at), len(s.steps)-1)]
	s.at = append(s.at, time.Since(s.start))
	h := make(http.Header)
	for pair := range slices.Chunk(next.header, 2) {
		h.Set(pair[0], pair[1])
	}
	return &http.Response{StatusCode: next.status, Header: h, Body: io.NopCloser(strings.NewReader("a\n\x1b[2Jbody")), Request: r}, nil
}

func play(steps ...step) (*storehttp.Client, *script) {
	s := &script{steps: steps, start: time.Now()}
	return storehttp.New(&http.Client{Transport: s}), s
}

var (
	get = storehttp.Request{Method: "GET", URL: "http://127.0.0.1/a"}
	put = storehttp.Request{Method: "PUT", URL: "http://127.0.0.1/a", Body: []byte("data")}
	ok  = step{status: 200}
)

func TestRetryAfterIsWaitedOut(t *testing.T) {
	for name, c := range map[string]struct {
		busy step
		want time.Duration
	}{
		"seconds":                   {step{429, []string{"Retry-After", "7"}}, 7 * time.Second},
		"a time of the server":      {step{503, []string{"Date", "Mon, 01 Jan 2035 00:00:00 GMT", "Retry-After", "Mon, 01 Jan 2035 00:00:09 GMT"}}, 9 * time.Second},
		"a time, and no date":       {step{503, []string{"Retry-After", "Sat, 01 Jan 2000 00:00:04 GMT"}}, 4 * time.Second},
		"more than anybody can use": {step{503, []string{"Retry-After", "99999999999999999999"}}, 5 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, s := play(c.busy, ok)
			if a, err := client.Do(t.Context(), put); err != nil || a.Status != 200 || !slices.Equal(s.at, []time.Duration{0, c.want}) {
				t.Errorf("%s: got %v, %v after requests at %v; want the second at %v", name, a, err, s.at, c.want)
			}
		})
	}
}

func TestRetryAfterOutlastsARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, s := play(step{429, []string{"Retry-After", "10"}}, ok)
		for i := range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			_, err := client.Do(ctx, put)
			cancel()
			if sent := i == 0; err == nil || !strings.Contains(err.Error(), "429") || errors.Is(err, driver.ErrRefused) == sent || strings.Contains(err.Error(), "nothing was done") == sent {
				t.Errorf("request %d: got %v; want the 429, as a refusal unless the request was sent", i, err)
			}
		}
		if took := time.Since(s.start); took > time.Second {
			t.Errorf("the errors came after %v", took)
		}
		if _, err := client.Do(t.Context(), get); err != nil || !slices.Equal(s.at, []time.Duration{0, 10 * time.Second}) {
			t.Errorf("got %v after requests at %v", err, s.at)
		}
	})
}

func TestAServerThatStaysBusyIsAnError(t *testing.T) {
	for after, want := range map[string]int{"": 4, "soon": 4, "-1": 4, "0": 10, "1": 10} {
		synctest.Test(t, func(t *testing.T) {
			client, s := play(step{503, []string{"Retry-After", after}})
			if _, err := client.Do(t.Context(), put); err == nil || errors.Is(err, driver.ErrRefused) || len(s.at) != want || s.at[1] == 0 {
				t.Errorf("Retry-After %q: got %v after requests at %v; want an unknown outcome after %d", after, err, s.at, want)
			}
		})
	}
}

func TestAWriteThatWasRepeatedIsNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := play(step{status: 503}, step{status: 403})
		if _, err := client.Do(t.Context(), put); errors.Is(err, driver.ErrRefused) || !errors.Is(err, fs.ErrPermission) {
			t.Errorf("got %v, want a missing permission with an unknown outcome", err)
		}
		client, _ = play(step{status: 503}, step{status: 412})
		if a, err := client.Do(t.Context(), put); err != nil || a.Status != 412 {
			t.Errorf("got %v, %v; want the answer 412", a, err)
		}
	})
}

func TestOnlySomeAnswersSayThatNothingWasDone(t *testing.T) {
	for status, want := range map[int]bool{400: true, 403: true, 404: true, 408: false, 429: false, 499: false, 500: false, 504: false} {
		if got := errors.Is(&storehttp.Answer{Status: status}, driver.ErrRefused); got != want {
			t.Errorf("%d: got %v, want %v", status, got, want)
		}
	}
}

func TestARedirectIsNotFollowed(t *testing.T) {
	client, _ := play(step{301, []string{"Location", "/b"}}, ok)
	a, err := client.Do(t.Context(), put)
	if want := `the server returned 301 Moved Permanently: "a \x1b[2Jbody"`; err != nil || a.Error() != want {
		t.Errorf("got %v, %v; want %s", a, err, want)
	}
}

func TestTheAnswerOfACacheIsRefused(t *testing.T) {
	client, _ := play(step{200, []string{"Age", "3"}})
	if _, err := client.Do(t.Context(), get); !errors.Is(err, driver.ErrUnsupported) {
		t.Errorf("got %v, want ErrUnsupported", err)
	}
}

func TestNameAndSlugAreStable(t *testing.T) {
	if got, want := storehttp.Name("abc", 2), "ab-ba7816bf8f01cfea414140de5dae2223"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got, want := storehttp.Slug("Jobs/é_9", 40), "jobs----9"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
