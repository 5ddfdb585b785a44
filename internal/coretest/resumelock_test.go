package coretest_test

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

const markerPrefix = "pawl-resumed/"

// resumeShared resumes a handle as the CLI does, without a resume lock.
func resumeShared(t *testing.T, c *pawl.Client, handle string) *pawl.Lease {
	t.Helper()
	lease, err := c.ResumeShared(t.Context(), handle)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// A redelivery is a handle for the key "k", and the two workers that get it.
type redelivery struct {
	handle        string
	first, second *pawl.Client
	firstStore    *backendtest.Faulty
}

func inRedelivery(t *testing.T, firstOptions *pawl.Options, test func(*testing.T, redelivery)) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		r := redelivery{firstStore: &backendtest.Faulty{Backend: memory.New(store)}}
		r.first, r.second = newClient(t, r.firstStore, firstOptions), newClient(t, memory.New(store), nil)
		defer r.first.Close()
		defer r.second.Close()
		r.handle = detach(t, acquire(t, r.second.Mutex("k")))
		test(t, r)
	})
}

func (r redelivery) wantSecond(t *testing.T, want error) {
	t.Helper()
	if _, err := r.second.Resume(t.Context(), r.handle); !errors.Is(err, want) {
		t.Errorf("the second Resume: got %v, want %v", err, want)
	}
}

func (r redelivery) markers(t *testing.T) (all []driver.Holder) {
	for h := range r.firstStore.Backend.List(t.Context(), markerPrefix) {
		all = append(all, h)
	}
	return all
}

func TestASecondResumeFailsUntilTheFirstLeaseHasEnded(t *testing.T) {
	for name, test := range map[string]struct {
		end  func(*testing.T, redelivery, *pawl.Lease)
		want error
	}{
		"released": {func(t *testing.T, _ redelivery, l *pawl.Lease) { l.Release(t.Context()) }, pawl.ErrLost},
		"detached": {func(t *testing.T, _ redelivery, l *pawl.Lease) { detach(t, l) }, nil},
		"closed":   {func(_ *testing.T, r redelivery, _ *pawl.Lease) { r.first.Close() }, pawl.ErrLost},
		"forced": {func(t *testing.T, r redelivery, l *pawl.Lease) {
			r.second.ForceRelease(t.Context(), "k", l.ID(), "a test")
			l.Renew(t.Context())
			synctest.Wait()
		}, pawl.ErrLost},
		"crashed": {func(_ *testing.T, r redelivery, _ *pawl.Lease) {
			r.firstStore.Fail(errDown, backendtest.Renew, backendtest.Release)
			time.Sleep(pawl.DefaultTTL)
		}, pawl.ErrLost},
	} {
		t.Run(name, func(t *testing.T) {
			inRedelivery(t, nil, func(t *testing.T, r redelivery) {
				lease := resume(t, r.first, r.handle)
				r.wantSecond(t, pawl.ErrHeld)
				time.Sleep(time.Hour)
				r.wantSecond(t, pawl.ErrHeld)
				test.end(t, r, lease)
				r.wantSecond(t, test.want)
				if got := r.markers(t); test.want != nil && len(got) > 0 {
					t.Errorf("got the markers %v, want none", got)
				}
			})
		})
	}
}

// A late release by the first worker would end the second worker's lease.
func TestAResumeLockOutlastsAnUnconfirmedRelease(t *testing.T) {
	for name, end := range map[string]func(redelivery, *pawl.Lease){
		"Release": func(_ redelivery, l *pawl.Lease) { l.Release(context.Background()) },
		"Close":   func(r redelivery, _ *pawl.Lease) { r.first.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			inRedelivery(t, nil, func(t *testing.T, r redelivery) {
				r.firstStore.OnRelease = func(ctx context.Context, c driver.Claim) error {
					if c.Key == "k" {
						return errDown
					}
					return r.firstStore.Backend.Release(ctx, c)
				}
				end(r, resume(t, r.first, r.handle))
				r.wantSecond(t, pawl.ErrHeld)
				time.Sleep(2 * pawl.DefaultTTL)
				r.wantSecond(t, pawl.ErrLost)
			})
		})
	}
}

func TestAResumeLockIsNotRenewedAfterItsLeaseHasExpired(t *testing.T) {
	inRedelivery(t, &pawl.Options{RenewEvery: -1}, func(t *testing.T, r redelivery) {
		resume(t, r.first, r.handle)
		time.Sleep(2 * pawl.DefaultTTL)
		r.wantSecond(t, pawl.ErrLost)
	})
}

func TestALeaseIsLostWithItsResumeLock(t *testing.T) {
	inRedelivery(t, nil, func(t *testing.T, r redelivery) {
		lease := resume(t, r.first, r.handle)
		resumeLock := r.markers(t)[0]
		if err := r.second.ForceRelease(t.Context(), resumeLock.Key, resumeLock.ID, "a test"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(pawl.DefaultTTL / 2)
		if err := lease.Check(0); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

func TestResumeNeedsAResumeLockUnlessTheStoreDeniesIt(t *testing.T) {
	for refusal, want := range map[error]error{fs.ErrPermission: nil, driver.ErrRefused: driver.ErrRefused} {
		inRedelivery(t, nil, func(t *testing.T, r redelivery) {
			r.firstStore.Fail(refusal, backendtest.Acquire)
			if _, err := r.first.Resume(t.Context(), r.handle); !errors.Is(err, want) {
				t.Errorf("%v: got %v, want %v", refusal, err, want)
			}
		})
	}
}

func TestAFailedResumeCanBeRetried(t *testing.T) {
	inRedelivery(t, nil, func(t *testing.T, r redelivery) {
		r.firstStore.Fail(errDown, backendtest.Renew)
		if _, err := r.first.Resume(t.Context(), r.handle); !errors.Is(err, errDown) {
			t.Errorf("got %v, want the store's error", err)
		}
		r.wantSecond(t, nil)
	})
}

// The Python and Node packages derive the same key.
func TestTheKeyOfAResumeLock(t *testing.T) {
	inRedelivery(t, nil, func(t *testing.T, r redelivery) {
		var got string
		r.firstStore.OnAcquire = func(_ context.Context, c driver.Claim) (driver.Grant, error) {
			got = c.Key
			return driver.Grant{}, driver.ErrRefused
		}
		h := handle.Handle{Key: "k", ID: "web/" + strings.Repeat("0", 32) + ".1", Weight: 1, Capacity: 1, TTL: time.Minute}
		r.first.Resume(t.Context(), h.String())
		if want := markerPrefix + "3c779931111cefffc0b69a9194f79dd8"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestASecondResumeSaysWhatToDoAfterACrash(t *testing.T) {
	inRedelivery(t, nil, func(t *testing.T, r redelivery) {
		resume(t, r.first, r.handle)
		_, err := r.second.Resume(t.Context(), r.handle)
		if err == nil || !strings.Contains(err.Error(), "wait until the lock expires, and acquire it again") {
			t.Errorf("got %v, want the advice to acquire the lock again", err)
		}
	})
}
