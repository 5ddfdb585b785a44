// Package multiplex carries many concurrent POST requests on one connection, and passes each to
// an ordinary [http.Handler]. The protocol is private to pawl's packages and their private server.
//
// # Protocol
//
// A private server that has the protocol prints "upgrade":"pawl-multiplex/1" in its
// start line. A connection begins as an HTTP request, so it works on any listener, and a handler
// around the [Server] can authenticate it:
//
//	GET /multiplex HTTP/1.1
//	Host: localhost
//	Connection: Upgrade
//	Upgrade: pawl-multiplex/1
//
// The response has the status 101, and the client need not wait for it. Both sides then send lines
// that end with "\n":
//
//	client: ID PATH HEADER BODY    7 /v1/release Pawl-Single-Use {"handle":"..."}
//	client: ID                     7
//	server: ID STATUS BODY         7 200 {}
//
// ID is a positive decimal number that is greater for each new request. HEADER names one header
// whose value is "true", or is "-". BODY is JSON. An ID alone cancels that request, as closing an
// HTTP connection would, so send it after a timeout too. The end of the input cancels all requests.
//
// Each request gets exactly one response, in any order, even if it was cancelled. A malformed
// request gets the status 400, a line of more than 1 MiB gets 413, and a panic in the handler 500.
// None of these affects other requests. The server pauses reading while 1 MiB of responses is
// waiting for the client to read it.
//
// If the server is stopping, or a line has no usable ID, the server stops reading and says so:
//
//	0 503 {"code":"stopping","error":"...","last":7}
//
// Requests up to the ID last still get their responses, and then the connection is closed. Later
// requests were not carried out. If a connection ends without this line, the outcome of each
// request that was written and has no response is unknown.
package multiplex

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/pawlock/pawl/internal/workers"
)

// Protocol is the value of the Upgrade header.
const Protocol = "pawl-multiplex/1"

// drainTime is how long a stopping server goes on reading from a client that stays connected.
const drainTime = time.Second

// A Server upgrades requests for /multiplex, and passes all others to its handler.
type Server struct {
	handler http.Handler
	workers *workers.Workers

	mu          sync.Mutex // orders stop and connections.Add
	stopping    context.Context
	stop        context.CancelFunc
	connections sync.WaitGroup
}

// New returns a server for handler, which must not modify its requests.
func New(handler http.Handler) *Server {
	s := &Server{handler: handler}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.workers = workers.New(s.stopping.Done(), 0)
	return s
}

// ServeHTTP implements [http.Handler].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/multiplex" || r.Header.Get("Upgrade") != Protocol {
		s.handler.ServeHTTP(w, r)
		return
	}
	if !s.addConnection() {
		http.Error(w, errStopping.Error(), errStopping.status)
		return
	}
	defer s.connections.Done()
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer conn.Close()
	// If this fails, the client has exited, but it may have sent a release after its upgrade request.
	_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+Protocol+"\r\n\r\n")
	out := newWriter(conn)
	defer context.AfterFunc(s.stopping, func() {
		_ = conn.SetReadDeadline(time.Now().Add(drainTime))
		out.setTimeout(drainTime / 2) // a reader that waits for a stuck write has time left to drain
	})()
	c := &connection{server: s, upgrade: r, out: out, cancels: map[uint64]context.CancelFunc{}}
	c.serve(buffered)
}

func (s *Server) addConnection() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil {
		return false
	}
	s.connections.Add(1)
	return true
}

// Shutdown ends the upgraded connections, which [http.Server.Shutdown] ignores. It reads what the
// clients have already sent, cancels the requests, and waits for their handlers or the end of ctx.
func (s *Server) Shutdown(ctx context.Context) {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	done, finish := context.WithCancel(ctx)
	go func() {
		s.connections.Wait()
		finish()
	}()
	<-done.Done()
}
