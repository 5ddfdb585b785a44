package etcd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
)

// withoutConnection returns a backend whose client is built like the in-process one of an embedded server.
func (r *rig) withoutConnection() *backend {
	client := clientv3.NewCtxClient(r.t.Context())
	client.KV = dial(r.t, r.addr).KV
	return New(client, &Options{Prefix: r.names.prefix}).(*backend)
}

func TestAClientWithoutAConnectionCannotLock(t *testing.T) {
	r := newRig(t)
	ctx, held := t.Context(), r.take(r.claim("k"))
	literal := New(&clientv3.Client{KV: r.client.KV}, &Options{Prefix: r.names.prefix})
	for _, b := range []driver.Backend{r.withoutConnection(), literal} {
		errs := map[string]error{
			"Release": b.Release(ctx, held),
			"Revoke":  b.Revoke(ctx, "k", held.ID, driver.Notice{Force: true}),
		}
		_, errs["Acquire"] = b.Acquire(ctx, r.claim("free"))
		_, errs["Renew"] = b.Renew(ctx, held)
		_, errs["Inspect"] = b.Inspect(ctx, "k", driver.Query{Limit: 1})
		errs["List"] = nil
		for _, err := range b.List(ctx, "") {
			errs["List"] = err
		}
		for call, err := range errs {
			if !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "clientv3.New") {
				t.Errorf("%s: got %v, want ErrUnsupported with advice", call, err)
			}
		}
	}
	if !r.holds(held) {
		t.Error("the holder has lost its lock")
	}
}

func TestAClientWithoutAConnectionCanReadAFreeKey(t *testing.T) {
	r := newRig(t)
	b := r.withoutConnection()
	b.hedgeDelay = func(_ context.Context, n int) time.Duration { return time.Microsecond << (4 * min(n, 6)) } // duplicates must not panic either
	if state, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1}); err != nil || len(state.Holders) > 0 {
		t.Errorf("Inspect: got %+v and %v, want a free key", state, err)
	}
	for h, err := range b.List(t.Context(), "") {
		t.Errorf("List: got %+v and %v, want nothing", h, err)
	}
	if err := b.Revoke(t.Context(), "k", r.claim("k").ID, driver.Notice{Force: true}); !errors.Is(err, driver.ErrLost) {
		t.Errorf("Revoke: got %v, want ErrLost", err)
	}
}
