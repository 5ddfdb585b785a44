package clients

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// A gateway is a reverse proxy that exposes a server under a sub-path, and injects faults into
// selected requests.
type gateway struct {
	URL string

	mu     sync.Mutex
	faults map[string][]fault // guarded by mu; by operation, the faults for its next requests
	counts map[string]int     // guarded by mu
}

// A fault handles a request instead of server, which it may call.
type fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

func startGateway(t *testing.T, target string) *gateway {
	t.Helper()
	to, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(to)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	g := &gateway{faults: map[string][]fault{}, counts: map[string]int{}}
	s := httptest.NewServer(http.StripPrefix("/team/locks", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.next(path.Base(r.URL.Path))(w, r, proxy)
	})))
	t.Cleanup(s.Close)
	g.URL = s.URL + "/team/locks/"
	return g
}

func (g *gateway) next(op string) (f fault) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.counts[op]++
	if len(g.faults[op]) == 0 {
		return pass
	}
	f, g.faults[op] = g.faults[op][0], g.faults[op][1:]
	return f
}

func (g *gateway) spoil(op string, faults ...fault) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.faults[op] = faults
}

func (g *gateway) count(op string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.counts[op]
}

func pass(w http.ResponseWriter, r *http.Request, server http.Handler) { server.ServeHTTP(w, r) }

func dropAnswer(_ http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

func withholdAnswer(_ http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(httptest.NewRecorder(), r)
	<-r.Context().Done()
}

func halveAnswer(w http.ResponseWriter, r *http.Request, server http.Handler) {
	answer := httptest.NewRecorder()
	server.ServeHTTP(answer, r)
	w.Header().Set("Content-Length", answer.Header().Get("Content-Length"))
	w.WriteHeader(answer.Code)
	_, _ = w.Write(answer.Body.Next(answer.Body.Len() / 2))
}

// halveRequest sends a truncated request body, which the server treats like a stalled sender.
func halveRequest(target string) fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		c, err := net.Dial("tcp", strings.TrimPrefix(target, "http://"))
		if err != nil {
			panic(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{", r.URL.Path)
		_ = c.(*net.TCPConn).CloseWrite()
		answer, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			panic(err)
		}
		w.WriteHeader(answer.StatusCode)
		_, _ = io.Copy(w, answer.Body)
	}
}

func sendTwice(w http.ResponseWriter, r *http.Request, server http.Handler) {
	body, _ := io.ReadAll(r.Body) // after a read error, the server rejects the body
	for _, to := range []http.ResponseWriter{httptest.NewRecorder(), w} {
		again := r.Clone(r.Context())
		again.Body = io.NopCloser(bytes.NewReader(body))
		server.ServeHTTP(to, again)
	}
}

// stoppingServer responds like a server that has received SIGTERM.
func stoppingServer(t *testing.T) fault {
	h, err := serve.New(memory.New(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	h.Close()
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) { h.ServeHTTP(w, r) }
}

func errorPage(status int) fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		http.Error(w, "<html>Sorry</html>", status)
	}
}
