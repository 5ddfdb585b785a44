package bench_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/serve"
)

// startHTTP starts pawl's HTTP server on a Redis server, and returns both addresses in that order.
func startHTTP(t testing.TB) []string {
	redis := newServers(t, 1).addrs()
	b := goredis.New(clients(t, redis, false)[0])
	h, err := serve.New(b, nil)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(h)
	t.Cleanup(func() {
		h.Close()
		server.Close()
		b.Close()
	})
	return []string{server.Listener.Addr().String(), redis[0]}
}

func httpClient(t testing.TB) *http.Client {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 10_000}}
	t.Cleanup(client.CloseIdleConnections)
	return client
}

func newPawlOverHTTP(t testing.TB, addrs []string) *peer {
	client := httpClient(t)
	post := func(ctx context.Context, path string, request map[string]any, answer any) error {
		body, _ := json.Marshal(request) // can't fail for strings and numbers
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addrs[0]+path, bytes.NewReader(body))
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", "application/json")
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, err = io.ReadAll(resp.Body); err != nil {
			return err
		}
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", resp.Status, body)
		}
		return json.Unmarshal(body, answer)
	}
	return &peer{name: "pawl over HTTP", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		var grant struct {
			Token  uint64
			Handle string
		}
		err := post(ctx, "/v1/acquire", map[string]any{"key": key, "wait_ms": 60_000}, &grant)
		return func(ctx context.Context) error {
			return post(ctx, "/v1/release", map[string]any{"handle": grant.Handle}, new(struct{}))
		}, grant.Token, err
	}}
}
