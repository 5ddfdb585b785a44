package serve_test

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestARequestFromBeforeADowngradeGetsNoWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memory.New(nil)
		h := newHandler(t, b, nil)
		worker, _ := pawl.New(b, nil)
		defer worker.Close()
		acquire := object{"key": "k", "slots": 2, "weight": 2, "id": strings.Repeat("0", 32)}
		handle := want(t, 200, h, "POST", "/v1/acquire", acquire)["handle"].(string)
		lease, err := worker.Resume(t.Context(), handle)
		if err == nil {
			err = lease.Downgrade(t.Context(), worker.Semaphore("k", 2))
		}
		if err != nil {
			t.Fatal(err)
		}
		want(t, 410, h, "POST", "/v1/renew", object{"handle": handle})
		want(t, 410, h, "POST", "/v1/acquire", acquire)
		want(t, 410, h, "POST", "/v1/release", object{"handle": handle})
		if err := lease.Renew(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestAMissingRightEndsAWaitAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := &backendtest.Faulty{Backend: memory.New(nil)}, time.Now()
		b.Fail(fmt.Errorf("%w: %w", driver.ErrRefused, fs.ErrPermission))
		want(t, 502, newHandler(t, b, nil), "POST", "/v1/acquire", object{"key": "k", "wait_ms": 60_000})
		if took := time.Since(began); took != 0 {
			t.Errorf("the answer took %v, want no time", took)
		}
	})
}

func TestAWaitBearsDenialsForOneTTLAfterASuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := &backendtest.Faulty{Backend: memory.New(nil)}, time.Now()
		h := newHandler(t, b, nil)
		want(t, 200, h, "POST", "/v1/acquire", object{"key": "first"})
		b.Fail(fmt.Errorf("%w: %w", driver.ErrRefused, fs.ErrPermission))
		wait := object{"key": "k", "wait_ms": 60_000, "ttl_ms": 10_000}
		want(t, 502, h, "POST", "/v1/acquire", wait)
		if took := time.Since(began); took != 10*time.Second {
			t.Errorf("the answer took %v, want the TTL", took)
		}
		time.AfterFunc(9*time.Second, b.Heal)
		want(t, 200, h, "POST", "/v1/acquire", wait)
	})
}
