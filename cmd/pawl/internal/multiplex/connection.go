package multiplex

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
)

// A connection runs the requests of one client.
type connection struct {
	server  *Server
	upgrade *http.Request
	out     *writer
	lastID  uint64 // used only by the goroutine that reads
	running sync.WaitGroup

	mu      sync.Mutex
	cancels map[uint64]context.CancelFunc // guarded by mu; of the requests in flight
}

// serve returns when the input has ended, and all requests have got their responses.
func (c *connection) serve(in io.Reader) {
	why := c.read(bufio.NewReaderSize(in, 32<<10))
	c.mu.Lock()
	for _, cancel := range c.cancels {
		cancel()
	}
	c.mu.Unlock()
	c.out.send(0, why.status, encode(map[string]any{"code": why.code, "error": why.text, "last": c.lastID}), false)
	c.running.Wait()
}

// read starts requests, and returns why it takes no more. It never waits for a handler, so no
// number of waiting acquires holds up a renewal.
func (c *connection) read(in *bufio.Reader) *refusal {
	for {
		c.out.awaitRoom()
		line, err := readLine(in)
		if err != nil {
			return errStopping
		}
		m, refused := parse(line)
		if m.cancel {
			c.cancel(m.id)
			continue
		}
		if m.id <= c.lastID {
			return errID
		}
		c.lastID = m.id
		if refused != nil {
			c.out.send(m.id, refused.status, encode(map[string]any{"code": refused.code, "error": refused.text}), false)
			continue
		}
		c.start(m)
	}
}

func (c *connection) start(m message) {
	ctx, cancel := context.WithCancel(context.Background())
	c.mu.Lock()
	c.cancels[m.id] = cancel
	c.mu.Unlock()
	c.running.Add(1)
	c.server.workers.Start(func() {
		defer c.running.Done()
		status, body := c.handle(ctx, m)
		others := c.cancel(m.id)
		c.out.send(m.id, status, body, others > 0)
	})
}

// cancel cancels the request id if it is in flight, and returns how many others are.
func (c *connection) cancel(id uint64) (others int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cancel := c.cancels[id]; cancel != nil {
		cancel()
		delete(c.cancels, id)
	}
	return len(c.cancels)
}

// handle returns the handler's response to m.
func (c *connection) handle(ctx context.Context, m message) (status int, body []byte) {
	defer func() {
		if cause := recover(); cause != nil {
			text := fmt.Sprintf("pawl serve panicked (%v), and the outcome of the request is unknown", cause)
			status, body = http.StatusInternalServerError, encode(map[string]any{"code": "failed", "error": text})
		}
	}()
	r := http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: m.path}, Host: c.upgrade.Host, RemoteAddr: c.upgrade.RemoteAddr,
		Header: http.Header{"Content-Type": {"application/json"}},
		Body:   io.NopCloser(strings.NewReader(m.body)), ContentLength: int64(len(m.body)),
	}
	if m.header != "-" {
		r.Header.Set(m.header, "true")
	}
	w := &response{header: http.Header{}, status: http.StatusOK}
	c.server.handler.ServeHTTP(w, r.WithContext(ctx))
	return w.status, w.body
}

func encode(fields map[string]any) []byte {
	body, _ := json.Marshal(fields) // strings and numbers: it can't fail
	return body
}
