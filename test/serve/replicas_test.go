package serve

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	pawlredis "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/serve"
)

// backend returns a backend on r with its own connections, as each server has.
func backend(t testing.TB, r *testserver.Redis) driver.Backend {
	rdb := goredis.NewClient(&goredis.Options{Addr: r.Addr, ReadTimeout: time.Minute})
	t.Cleanup(func() { rdb.Close() })
	return pawlredis.New(rdb)
}

func newHandler(t testing.TB, b driver.Backend) *serve.Handler {
	t.Helper()
	h, err := serve.New(b, &serve.Options{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

// Many clients use two servers concurrently, while the servers are restarted. The network drops
// responses, and duplicates some requests, whose copies arrive late at the other server. No two
// clients may ever hold the same lock.
func TestTwoServersBehindABadNetwork(t *testing.T) {
	t.Parallel()
	r := testserver.StartRedis(t, testserver.RedisOptions{})
	var handlers [2]atomic.Pointer[serve.Handler]
	n := &network{}
	for i := range handlers {
		handlers[i].Store(newHandler(t, backend(t, r)))
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handlers[i].Load().ServeHTTP(w, r) }))
		t.Cleanup(s.Close)
		n.servers = append(n.servers, s.URL)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	h := new(history.History)
	resource := &history.Resource{History: h}
	var clients sync.WaitGroup
	for i := range 24 {
		clients.Go(func() {
			for ctx.Err() == nil {
				n.use(h, resource, fmt.Sprint("key/", i%4))
			}
		})
	}
	for i := 0; ctx.Err() == nil; i++ {
		time.Sleep(300 * time.Millisecond)
		handlers[i%2].Swap(newHandler(t, backend(t, r))).Close()
		if h.Holds() > 80 && n.lost.Load() > 100 && n.late.Load() > 100 {
			cancel()
		}
	}
	clients.Wait()
	n.copies.Wait()
	for _, v := range h.Check() {
		t.Error(v)
	}
	t.Logf("%d holds, %d answers lost, %d late copies", h.Holds(), n.lost.Load(), n.late.Load())
	if h.Holds() < 20 {
		t.Error("too few holds in two minutes to prove anything")
	}
}

// A network sends each request to a random server, and injects faults.
type network struct {
	servers    []string
	lost, late atomic.Int64
	copies     sync.WaitGroup
}

var errNoAnswer = errors.New("no answer")

// post sends in as JSON, and decodes the response into out.
func (n *network) post(path string, in, out any) (int, error) {
	body, _ := json.Marshal(in)
	send := func(ctx context.Context, server string) (int, []byte, error) {
		r, _ := http.NewRequestWithContext(ctx, "POST", server+path, bytes.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			return 0, nil, err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		return res.StatusCode, text, err
	}
	first := rand.IntN(2)
	timeout := 5 * time.Second
	switch rand.IntN(8) {
	case 0: // the client or a proxy sends a duplicate
		n.late.Add(1)
		n.copies.Go(func() {
			time.Sleep(rand.N(time.Second))
			_, _, _ = send(context.Background(), n.servers[1-first])
		})
	case 1: // the client hangs up too early
		timeout = rand.N(3 * time.Millisecond)
	case 2: // the response is lost
		n.lost.Add(1)
		_, _, _ = send(context.Background(), n.servers[first])
		return 0, errNoAnswer
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	status, text, err := send(ctx, n.servers[first])
	if err == nil {
		err = json.Unmarshal(text, out)
	}
	return status, err
}

// use acquires key, works with it and usually releases it, following the documented client protocol.
func (n *network) use(h *history.History, resource *history.Resource, key string) {
	in := map[string]any{"key": key, "ttl_ms": 400, "wait_ms": rand.IntN(2) * 500, "id": uuid.NewString()}
	var got struct {
		Token  uint64
		Left   int64 `json:"left_ms"`
		Waited int64 `json:"waited_ms"`
		Handle string
	}
	var sent time.Time
	for try := 0; ; try++ {
		sent = time.Now()
		status, err := n.post("/v1/acquire", in, &got)
		if err == nil && status == 200 {
			break
		}
		if err == nil && status < 500 || try == 5 {
			time.Sleep(rand.N(50 * time.Millisecond))
			return
		}
	}
	left := func(waited, left int64) time.Duration { return time.Duration(waited+left) * time.Millisecond }
	end := sent.Add(left(got.Waited, got.Left))
	if !time.Now().Before(end) {
		return
	}
	c := driver.Claim{Key: key, ID: in["id"].(string), Weight: 1, Capacity: 1}
	c.Grant = driver.Grant{Token: got.Token, Block: 1, TTL: end.Sub(sent)}
	hold := h.Granted(c, sent, time.Now())
	for range rand.IntN(5) {
		time.Sleep(rand.N(150 * time.Millisecond))
		if !time.Now().Before(end) {
			return
		}
		resource.Write(key, got.Token)
		sent := time.Now()
		var renewed struct {
			Left int64 `json:"left_ms"`
		}
		status, err := n.post("/v1/renew", map[string]any{"handle": got.Handle}, &renewed)
		switch {
		case err != nil || status >= 500:
		case status != 200:
			h.Ended(hold, time.Now())
			return
		case time.Now().Before(end) && sent.Add(left(0, renewed.Left)).After(end):
			end = sent.Add(left(0, renewed.Left))
			h.Renewed(hold, sent, left(0, renewed.Left))
		}
	}
	if rand.IntN(8) == 0 {
		return // simulate a crash
	}
	h.Ended(hold, time.Now())
	for range 5 {
		if _, err := n.post("/v1/release", map[string]any{"handle": got.Handle}, new(any)); err == nil {
			return
		}
	}
}

func newRequest(method, path, body string) *http.Request {
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	return r
}
