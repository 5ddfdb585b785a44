package random

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/testkit/periodtest"
	"github.com/pawlock/pawl/serve"
)

// A server is the handler of pawl serve, with its own backend.
type server struct {
	*serve.Handler
	backend driver.Backend
}

func (r *run) newServer() *server {
	b := r.open()
	h, err := serve.New(b, &serve.Options{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	return &server{h, b}
}

func (s *server) close() {
	s.Close()
	s.backend.Close()
}

type object = map[string]any

type answer struct {
	status int
	until  time.Time
	Handle string
	Token  uint64
	Left   int64 `json:"left_ms"`
	Waited int64 `json:"waited_ms"`
}

// post sends a request to a random server. A duplicate of it may reach a different one. If there is no
// response, the status is 0.
func (c caller) post(ctx context.Context, op string, body object) answer {
	text, _ := json.Marshal(body)
	sent := time.Now()
	waiting, cancel := context.WithTimeout(ctx, maxDelay)
	defer cancel()
	a, _ := send(waiting, c.network, func() (a answer, _ error) {
		r, w := httptest.NewRequest("POST", "http://localhost/v1/"+op, bytes.NewReader(text)), httptest.NewRecorder()
		r.RemoteAddr, r.Header = "127.0.0.1:1", http.Header{"Content-Type": {"application/json"}}
		c.servers[c.network.below(len(c.servers))].Load().ServeHTTP(w, r)
		err := json.Unmarshal(w.Body.Bytes(), &a)
		a.status = w.Code
		return a, err
	})
	a.until = sent.Add(time.Duration(a.Waited+a.Left) * time.Millisecond)
	return a
}

// lockOverHTTP follows docs/guides/http.md.
func (c caller) lockOverHTTP(ctx context.Context) {
	h := hold{key: pick(c.source, keys...), size: size{1, 1}, ttl: c.ttl(), asked: time.Now()}
	body := object{"key": h.key, "label": "http", "ttl_ms": h.ttl.Milliseconds(), "wait_ms": pick(c.source, 0, 10_000)}
	switch c.below(4) {
	case 0:
		body["shared"], h.size = true, size{1, driver.Unlimited}
	case 1:
		h.size = size{1 + c.below(slots), slots}
		body["weight"], body["slots"] = h.size.weight, slots
	case 2:
		h.period = c.period()
		body["every_ms"] = periodtest.Interval(h.period).Milliseconds()
	}
	if !c.oneIn(3) {
		body["id"] = fmt.Sprintf("%016x%016x", c.next(), c.next())
	}
	for range 3 {
		if a := c.post(ctx, "acquire", body); a.status == http.StatusOK {
			parsed, _ := handle.Parse(a.Handle)
			h.id, h.token = parsed.ID, a.Token
			c.workOverHTTP(ctx, a.Handle, a.until, h)
			return
		}
	}
	c.post(ctx, "withdraw", body)
}

func (c caller) renewOverHTTP(ctx context.Context, handle string) (until time.Time, status int) {
	a := c.post(ctx, "renew", object{"handle": handle})
	return a.until, a.status
}

// workOverHTTP renews a lock for a while. Then it releases the lock, passes its handle on, or
// simulates a crash.
func (c caller) workOverHTTP(ctx context.Context, handle string, until time.Time, h hold) {
	c.note("HTTP")
	h.valid, h.manual = func() bool { return time.Now().Before(until) }, false
	c.begin(&h)
	for h.valid() && !c.oneIn(4) {
		time.Sleep(h.ttl / 4)
		switch next, status := c.renewOverHTTP(ctx, handle); {
		case status == http.StatusGone:
			c.lost(&h, errors.New("410"))
			c.change(func() { until = time.Time{} })
		case status == http.StatusOK && h.valid():
			c.change(func() { until = next })
		}
	}
	c.change(func() { until = time.Time{} })
	switch c.below(6) {
	case 0:
	case 1:
		c.passOn(ctx, handle, h)
	default:
		retry := c.oneIn(2)
		c.change(func() { c.retry[h.id] = retry })
		for range 1 + c.below(2) {
			c.post(ctx, "release", object{"handle": handle, "retry": retry})
		}
	}
}
