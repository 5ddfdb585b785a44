package notice_test

import (
	"context"
	"errors"
	"strings"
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
			client, leases := holdReadLocks(t, holders)
			want, trips := error(nil), 2*roundTrip
			if holders > driver.MaxNotices {
				want, trips = pawl.ErrNoticeLimit, 3*roundTrip // it stops at the first group that is rejected
			}
			began := time.Now()
			if err := client.AskRelease(t.Context(), "k", "deploy"); !errors.Is(err, want) || time.Since(began) != trips {
				t.Errorf("%d holders: got %v after %v, want %v after %v", holders, err, time.Since(began), want, trips)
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

func TestASecondReleaseRequestReachesTheOtherHoldersFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, leases := holdReadLocks(t, driver.MaxNotices+4)
		for range 2 {
			if err := client.AskRelease(t.Context(), "k", "deploy"); err == nil || !strings.Contains(err.Error(), "4 of 20 holders got no request") {
				t.Errorf("before a renewal: got %v, want an error that counts the holders", err)
			}
		}
		time.Sleep(15 * time.Second)
		if err := client.AskRelease(t.Context(), "k", "now"); err != nil {
			t.Errorf("after a renewal: %v", err)
		}
		time.Sleep(15 * time.Second)
		for i, lease := range leases {
			if n := lease.Notice(); n == nil || n.Why != "now" {
				t.Errorf("holder %d: got the notice %v, want the last request", i, n)
			}
		}
	})
}

func holdReadLocks(t *testing.T, n int) (client *pawl.Client, leases []*pawl.Lease) {
	client, err := pawl.New(distant{memory.New(nil)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	for range n {
		lease, err := client.ReadLock("k").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, lease)
	}
	return client, leases
}
