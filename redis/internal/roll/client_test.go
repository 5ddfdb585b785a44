package roll

import (
	"context"
	"errors"
	"io"
	"net/http/httptrace"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis/internal/failure"
)

const ms = time.Millisecond

// A fakeStore is one master that has every heartbeat, and keeps no lease.
type fakeStore struct {
	mu sync.Mutex
	fakeMaster
	greetings  []Greeting // those that have checked in, or signed off
	heartbeats int
	probes     int
}

// A fakeMaster is the part of a fakeStore that a test sets.
type fakeMaster struct {
	id          string
	former      string        // the master that it has replaced
	delay       time.Duration // of each response, also to a probe
	lookupDelay time.Duration // on top of that
	refuses     bool          // requests fail at once
	gone        bool          // requests and dials hang
	removed     bool          // it takes the client for purged
}

func (f *fakeStore) become(m fakeMaster) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fakeMaster = m
}

// roundTrip returns the master that responds to a request.
func (f *fakeStore) roundTrip(ctx context.Context) (fakeMaster, error) {
	f.mu.Lock()
	m := f.fakeMaster
	f.mu.Unlock()
	switch {
	case m.refuses:
		return m, io.EOF
	case m.gone:
		m.delay = time.Hour
	}
	select {
	case <-time.After(m.delay):
		return m, nil
	case <-ctx.Done():
		return m, ctx.Err()
	}
}

func (f *fakeStore) Register(ctx context.Context, _ uint16, g Greeting) (Reply, error) {
	m, err := f.roundTrip(ctx)
	if err != nil {
		return Reply{}, err
	}
	if g.Former == m.id {
		return Reply{}, failure.ErrReplaced
	}
	if !slices.Contains([]string{"", m.id}, g.Known) && g.Checked != m.id {
		return Reply{Master: m.id, Look: true, Intact: true, Removed: m.removed}, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.greetings = append(f.greetings, g)
	return Reply{Master: m.id, Ticket: m.id, Now: 1, Former: m.former}, nil
}

func (f *fakeStore) Heartbeat(ctx context.Context, _ uint16, ticket, _ string, seen int64) (int64, error) {
	m, err := f.roundTrip(ctx)
	if err != nil || ticket != m.id {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.heartbeats++
	return seen + 1, nil
}

func (f *fakeStore) Lookup(ctx context.Context, _ Place, _ *Claim) (string, time.Duration, error) {
	m, err := f.roundTrip(ctx)
	time.Sleep(m.lookupDelay)
	return m.id, 0, err
}

func (f *fakeStore) Probe(ctx context.Context, _ uint16, _ string) bool {
	f.mu.Lock()
	f.probes++
	gone := f.gone
	f.mu.Unlock()

	trace := httptrace.ContextClientTrace(ctx)
	trace.ConnectStart("", "")
	if !gone {
		trace.ConnectDone("", "", nil)
	}
	_, err := f.roundTrip(ctx)
	return err == nil
}

func (*fakeStore) Home(context.Context, Place) (string, error) { return "", nil }
func (*fakeStore) ReloadSlots()                                {}
func (*fakeStore) Unprotected(string)                          {}

// checkIn returns the greeting with which the client has checked in with the new master id.
func (f *fakeStore) checkIn(id string) (Greeting, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.greetings, func(g Greeting) bool { return g.Checked == id })
	if i < 0 {
		return Greeting{}, false
	}
	return f.greetings[i], true
}

func granted() (driver.Grant, error) { return driver.Grant{Token: 7}, nil }

// withLease runs test with a client that has just acquired c from the master a.
func withLease(t *testing.T, c driver.Claim, test func(*testing.T, *fakeStore, *Client)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeStore{fakeMaster: fakeMaster{id: "a"}}
		r := New(f, Options{Least: Pace})
		defer time.Sleep(time.Minute) // until all requests have timed out
		defer r.Close()
		if _, err := r.Acquire(t.Context(), c, func(Admission) (driver.Grant, error) { return granted() }); err != nil {
			t.Fatal(err)
		}
		test(t, f, r)
	})
}

func lease(ttl time.Duration) driver.Claim { return driver.Claim{ID: "id", Key: "k", TTL: ttl} }

func TestAHolderSendsTwoHeartbeatsEachSecond(t *testing.T) {
	withLease(t, lease(30*s), func(t *testing.T, f *fakeStore, r *Client) {
		time.Sleep(20*s + ms)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.heartbeats != 36 || len(f.greetings) != 5 {
			t.Errorf("got %d heartbeats and %d greetings in 20s, want 36 and 5", f.heartbeats, len(f.greetings))
		}
	})
}

func TestAClientFindsANewMasterWithinItsGrace(t *testing.T) {
	for name, outage := range map[string]fakeMaster{"the port is closed": {refuses: true}, "the host is gone": {gone: true}} {
		t.Run(name, func(t *testing.T) {
			withLease(t, lease(30*s), func(t *testing.T, f *fakeStore, r *Client) {
				f.become(outage)
				time.Sleep(1100 * ms)
				f.become(fakeMaster{id: "b"})
				time.Sleep(1 * s)
				if g, _ := f.checkIn("b"); g.Report != ReportLost {
					t.Errorf("got the check-in %+v, want the report of a loss", g)
				}
			})
		})
	}
}

// After a step back of the clock, a master can take a lost entry for a purged one.
func TestOnlyAHeartbeatThatIsOnTheRollVouchesForALease(t *testing.T) {
	for removed, want := range map[bool]string{false: "", true: ReportLost} {
		withLease(t, lease(30*s), func(t *testing.T, f *fakeStore, r *Client) {
			time.Sleep(2 * s)
			f.become(fakeMaster{id: "b", removed: removed})
			time.Sleep(1 * s)
			if g, ok := f.checkIn("b"); !ok || g.Report != want {
				t.Errorf("removed is %v: got the check-in %+v, want the report %q", removed, g, want)
			}
		})
	}
}

func TestALeaseThatEndsDuringItsLookupIsLostOnlyIfItWasRenewed(t *testing.T) {
	c := lease(700 * ms)
	for renews, want := range map[bool]string{false: "", true: ReportLost} {
		withLease(t, c, func(t *testing.T, f *fakeStore, r *Client) {
			f.become(fakeMaster{id: "b", lookupDelay: 300 * ms})
			time.Sleep(HeartbeatEvery + 100*ms)
			if renews {
				_, _ = r.Extend(t.Context(), c, func(string) (driver.Grant, error) { return granted() }) // the earlier master still responds
			}
			time.Sleep(1 * s)
			if g, ok := f.checkIn("b"); !ok || g.Report != want {
				t.Errorf("renews is %v: got the check-in %+v, want the report %q", renews, g, want)
			}
		})
	}
}

func TestASlowServerGetsFewProbes(t *testing.T) {
	withLease(t, lease(30*s), func(t *testing.T, f *fakeStore, r *Client) {
		f.become(fakeMaster{id: "a", delay: 700 * ms})
		time.Sleep(20 * s)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.probes != 2 {
			t.Errorf("got %d probes in 20s, want 2", f.probes)
		}
	})
}

func TestALossThatARenewalHasFoundIsReported(t *testing.T) {
	c := lease(30 * s)
	withLease(t, c, func(t *testing.T, f *fakeStore, r *Client) {
		f.become(fakeMaster{id: "b"})
		time.Sleep(ms)
		_, _ = r.Extend(t.Context(), c, func(string) (driver.Grant, error) { return driver.Grant{}, &driver.LostError{Reason: driver.Deleted} })
		time.Sleep(1 * s)
		if g, _ := f.checkIn("b"); g.Report != ReportLost {
			t.Errorf("got the check-in %+v, want the report of a loss", g)
		}
	})
}

func TestALoserLooksForTheMasterUntilItsLeaseWouldHaveExpired(t *testing.T) {
	c := lease(120 * s)
	withLease(t, c, func(t *testing.T, f *fakeStore, r *Client) {
		f.become(fakeMaster{refuses: true})
		_, _ = r.Extend(t.Context(), c, func(string) (driver.Grant, error) { return driver.Grant{}, &driver.LostError{Reason: driver.Deleted} })
		time.Sleep(119 * s)
		f.become(fakeMaster{id: "b"})
		time.Sleep(1 * s)
		if g, _ := f.checkIn("b"); g.Report != ReportLost {
			t.Errorf("got the check-in %+v, want the report of a loss", g)
		}
	})
}

func TestThePauseForALongLeaseCountsFromItsReport(t *testing.T) {
	job := lease(110 * s)
	job.OwnTTL = 30 * s
	for _, test := range []struct {
		name  string
		claim driver.Claim
		ago   time.Duration
	}{
		{"the pause outlasts the lease", lease(120 * s), HeartbeatEvery},
		{"a longer lease", lease(121 * s), 0},
		{"a job every two minutes", job, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			withLease(t, test.claim, func(t *testing.T, f *fakeStore, r *Client) {
				f.become(fakeMaster{id: "b"})
				time.Sleep(1 * s)
				if g, ok := f.checkIn("b"); !ok || g.Ago != test.ago {
					t.Errorf("got the check-in %+v, want a pause from %v ago", g, test.ago)
				}
			})
		})
	}
}

func TestNoAcquireGetsTheOldTicketDuringALookup(t *testing.T) {
	withLease(t, lease(30*s), func(t *testing.T, f *fakeStore, r *Client) {
		f.become(fakeMaster{refuses: true}) // so that no heartbeat is rejected, which also ends the ticket
		time.Sleep(600 * ms)
		f.become(fakeMaster{id: "b", lookupDelay: 400 * ms})
		time.Sleep(300 * ms)

		other := driver.Claim{ID: "other", Key: "other", TTL: 30 * s}
		_, _ = r.Acquire(t.Context(), other, func(a Admission) (driver.Grant, error) {
			if a.Tickets != "b" {
				t.Errorf("got the tickets %q, want only that of the new master", a.Tickets)
			}
			return granted()
		})
	})
}

func TestARenewalThatTheCheckInHasMissedIsRepeated(t *testing.T) {
	c := lease(30 * s)
	withLease(t, c, func(t *testing.T, f *fakeStore, r *Client) {
		time.Sleep(1 * s)
		copies := 0
		_, err := r.Extend(t.Context(), c, func(string) (driver.Grant, error) {
			if copies++; copies > 1 {
				return driver.Grant{}, &driver.LostError{Reason: driver.Expired}
			}
			f.become(fakeMaster{id: "b"})
			time.Sleep(1 * s)
			return granted() // by the master a
		})
		if !errors.Is(err, driver.ErrLost) {
			t.Errorf("got %v after %d copies, want the new master's response", err, copies)
		}
	})
}

func TestOnlyAGrantWhoseTokenIsItsTimeCanPassForReleased(t *testing.T) {
	now := time.UnixMicro(1e15)
	for _, test := range []struct {
		name  string
		token uint64
		want  bool
	}{
		{"a new grant", 1e15, true},
		{"an earlier attempt has got the grant", 1e15 - 1, false},
		{"the token is ahead of the clock", 1e15 + 1, false},
	} {
		r := New(new(fakeStore), Options{})
		r.record(r.ledger.Send("id", 0), lease(time.Minute), "", driver.Grant{Token: test.token, Now: now}, nil)
		if got := r.ledger.Current(0)[0].Keeps(-ms, 0); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestACloseDoesNotWaitForASignOffThatIsInFlight(t *testing.T) {
	c := lease(30 * s)
	withLease(t, c, func(t *testing.T, f *fakeStore, r *Client) {
		f.become(fakeMaster{gone: true})
		r.Release(c)
		go r.RenewerClosed(nil)
		synctest.Wait()

		began := time.Now()
		r.Close()
		if took := time.Since(began); took != 0 {
			t.Errorf("Close took %v, want no time", took)
		}
	})
}
