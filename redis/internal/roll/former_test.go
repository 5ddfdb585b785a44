package roll

import (
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// An operator switches the address back to the old master, which has never stopped.
func TestAFormerMasterIsRefusedForTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &fakeStore{fakeMaster: fakeMaster{id: "new", former: "old"}}
		r := New(store, Options{Least: Pace})
		defer r.Close()
		c := driver.Claim{ID: "a", Key: "k", TTL: time.Minute}
		if _, err := r.Acquire(t.Context(), c, func(Admission) (driver.Grant, error) { return driver.Grant{}, nil }); err != nil {
			t.Fatal(err)
		}

		store.become(fakeMaster{id: "old"})
		renewOnTheOld := func(former string) (driver.Grant, error) {
			if former == "old" {
				return driver.Grant{}, failure.ErrReplaced
			}
			return driver.Grant{}, nil
		}

		time.Sleep(formerLife - ms)
		if _, err := r.Extend(t.Context(), c, renewOnTheOld); !errors.Is(err, failure.ErrReplaced) {
			t.Errorf("just before the limit: got %v, want ErrReplaced", err)
		}
		if got := r.Member(0).Master; got != "new" {
			t.Errorf("just before the limit: got a check-in with the master %q, want new", got)
		}

		time.Sleep(ms)
		if _, err := r.Extend(t.Context(), c, renewOnTheOld); err != nil {
			t.Errorf("at the limit: got %v, want a renewal", err)
		}
	})
}
