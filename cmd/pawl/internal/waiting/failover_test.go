package waiting

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/storeurl"
)

func TestAFirstLockWaitsForAFailoverForOneTTL(t *testing.T) {
	const failover, oneAttempt = 20 * time.Second, 7 * time.Second // with its pause
	for _, test := range []struct {
		mayFailOver, granted bool
		outage, ends         time.Duration
	}{
		{true, true, failover, failover},
		{true, false, time.Hour, pawl.DefaultTTL},
		{false, false, failover, storeerror.FirstResponseTimeout},
	} {
		for _, r := range []Request{{Wait: 2 * time.Minute}, {Wait: Forever}, {Wait: 2 * time.Minute, Every: time.Minute}} {
			for _, trouble := range []error{io.EOF, nil} {
				synctest.Test(t, func(t *testing.T) {
					defer time.Sleep(time.Hour) // for the withdrawal
					r.Keys, r.MayFailOver = []string{"k"}, func(context.Context, *storeurl.URL) bool { return test.mayFailOver }
					b, began := &backendtest.Faulty{Backend: memory.New(nil), Before: failsFor(test.outage, trouble)}, time.Now()
					lease, _, err := Acquire(b, &storeurl.URL{Scheme: "mem"}, r, nil)
					if took := time.Since(began); (err == nil) != test.granted || took < test.ends || took > test.ends+oneAttempt {
						t.Errorf("--wait %v, --every %v, %v: got %v after %v, want %+v", r.Wait, r.Every, trouble, err, took, test)
					}
					if err == nil {
						_ = lease.Release(t.Context())
					}
				})
			}
		}
	}
}
