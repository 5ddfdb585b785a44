package clients

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// get sends a GET request, and returns the status and the body. It masks the durations in the body.
func get(t *testing.T, url string, header ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, regexp.MustCompile(`"(left|age|since|ago)_ms":[0-9]+`).ReplaceAllString(string(answer), `"${1}_ms":0`)
}

// Two servers behind a load balancer share their state. A lock that one has granted can be inspected,
// renewed and force-released through the other.
func TestTwoServersAnswerAlike(t *testing.T) {
	t.Parallel()
	redis := startOnRedis(t)
	a, b := start(t, redis).URL, start(t, redis).URL
	held, err := send(http.DefaultClient, a, "acquire", map[string]any{"key": "k", "label": "worker", "ttl_ms": long})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/v1/lock?key=k", "/v1/locks", "/v1/locks?prefix=other", "/v1/lock?key="} {
		status, want := get(t, a+path)
		polltest.Until(t, path+" is the same on both servers", func() bool { // a list may be up to a second old
			status2, got := get(t, b+path)
			_, want = get(t, a+path)
			return got == want && status2 == status
		})
	}
	holder := regexp.MustCompile(`"holder":"([^"]+)"`)
	_, shown := get(t, a+"/v1/lock?key=k")
	id := holder.FindStringSubmatch(shown)
	if id == nil {
		t.Fatalf("got no holder: %s", shown)
	}
	if _, err := send(http.DefaultClient, b, "renew", map[string]any{"handle": held.Handle}); err != nil {
		t.Errorf("renew: %v", err)
	}
	if _, err := send(http.DefaultClient, b, "force-release", map[string]any{"key": "k", "holder": id[1], "why": "test"}); err != nil {
		t.Errorf("force-release: %v", err)
	}
	if _, err := send(http.DefaultClient, a, "renew", map[string]any{"handle": held.Handle}); status(err) != http.StatusGone {
		t.Errorf("renew a lock that was broken: got %v, want 410", err)
	}
}

// Clients that trickle their requests must not delay the others, and must be disconnected.
func TestSlowClientsDelayNobody(t *testing.T) {
	t.Parallel()
	s := start(t, "file://"+t.TempDir())
	address := strings.TrimPrefix(s.URL, "http://")
	const header = " HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
	var slow []net.Conn
	for i := range 1000 {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		text := []string{
			"POST /v1/acquire" + header,
			"POST /v1/acquire" + header + "Content-Length: 100\r\n\r\n{",
			"POST /nowhere" + header + "Content-Length: 100\r\n\r\n{",
			"GET /v1/locks" + header + "Content-Length: 100\r\n\r\n{",
		}[i%4]
		if _, err := io.WriteString(c, text); err != nil {
			t.Fatal(err)
		}
		slow = append(slow, c)
	}
	for i := range 10 {
		began := time.Now()
		held, err := send(http.DefaultClient, s.URL, "acquire", map[string]any{"key": fmt.Sprint(i)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := send(http.DefaultClient, s.URL, "release", map[string]any{"handle": held.Handle}); err != nil {
			t.Fatal(err)
		}
		t.Logf("acquired and released in %v", time.Since(began))
	}
	for i, c := range slow {
		go func() { // sending a byte each second must not keep the connection open
			for {
				if _, err := io.WriteString(c, " "); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		}()
		_ = c.SetReadDeadline(time.Now().Add(hung))
		answer, err := io.ReadAll(bufio.NewReader(c))
		if err, ok := err.(net.Error); ok && err.Timeout() {
			t.Fatalf("the server still waits for the slow client %d: %q", i, answer)
		}
	}
}

// A web page from another site can reach a local server through the user's browser.
func TestPagesOfOtherSitesAreRefused(t *testing.T) {
	t.Parallel()
	s := start(t, "file://"+t.TempDir())
	for _, path := range []string{"/", "/v1/locks", "/v1/events", "/metrics"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "evil.test"
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusForbidden {
			t.Errorf("GET %s for the host evil.test: got %d, want 403", path, resp.StatusCode)
		}
	}
	for _, header := range [][2]string{{"Sec-Fetch-Site", "cross-site"}, {"Origin", "http://evil.test"}} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.URL+"/v1/acquire", strings.NewReader(`{"key":"k"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set(header[0], header[1])
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusForbidden || resp.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: got %d and the headers %v, want 403 and no CORS", header, resp.StatusCode, resp.Header)
		}
	}
}
