package serve_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestARequestIsRepeatedAfterAClosedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var closed atomic.Bool
		b := backendtest.NewLimited(memory.New(nil), 0, 0)
		b.Before = func(context.Context, backendtest.Op) error {
			if closed.Swap(false) {
				return io.EOF
			}
			return nil
		}
		h := newHandler(t, b, nil)
		post := func(path string, in object, want int) object {
			closed.Store(true)
			status, out := do(t, h, request("POST", path, in))
			if status != want {
				t.Fatalf("%s %v: got %d %v, want %d", path, in, status, out, want)
			}
			return out
		}
		held := object{"handle": post("/v1/acquire", object{"key": "k"}, 200)["handle"]}
		// The first copy may still get the key. Only its caller may withdraw a claim with an id.
		post("/v1/acquire", object{"key": "k", "id": "0123456789abcdef0123456789abcdef"}, 502)
		post("/v1/acquire", object{"key": "k"}, 423)
		if time.Sleep(6 * time.Second); b.Released() != 2 {
			t.Errorf("got %d withdrawals, want two for the claim without an id", b.Released())
		}
		post("/v1/renew", held, 200)
		post("/v1/release", held, 200)
		post("/v1/renew", held, 410)
	})
}
