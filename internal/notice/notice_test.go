package notice_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

const roundTrip = 90 * time.Millisecond

type distant struct{ driver.Backend }

func (d distant) Inspect(ctx context.Context, key string, q driver.Query) (driver.State, error) {
	time.Sleep(roundTrip)
	return d.Backend.Inspect(ctx, key, q)
}

func (d distant) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	time.Sleep(roundTrip)
	return d.Backend.Revoke(ctx, key, id, n)
}

func TestAReleaseRequestTakesTwoRoundTripsAndEvictsNoNoticeOfItsOwn(t *testing.T) {
	for _, holders := range []int{1, 16, 70} {
		synctest.Test(t, func(t *testing.T) {
			client, err := pawl.New(distant{memory.New(nil)}, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			var leases []*pawl.Lease
			for range holders {
				lease, err := client.ReadLock("k").Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				leases = append(leases, lease)
			}

			began := time.Now()
			if err := client.AskRelease(t.Context(), "k", "deploy"); err != nil || time.Since(began) != 2*roundTrip {
				t.Errorf("%d holders: got %v after %v, want two round trips", holders, err, time.Since(began))
			}
			time.Sleep(15 * time.Second)
			for i, lease := range leases {
				if got, want := lease.Notice() != nil, i < driver.MaxNotices; got != want {
					t.Errorf("%d holders: holder %d was asked: %t, want %t", holders, i, got, want)
				}
			}
		})
	}
}
