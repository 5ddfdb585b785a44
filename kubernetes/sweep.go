package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	sweepEvery = time.Hour
	sweepTime  = 5 * time.Minute // the timeout of one sweep
	sweepGrace = time.Second     // how long Close waits for a running sweep, so that short-lived processes sweep too

	// Once manyLeases Leases have been created since the last sweep, the next one is due after
	// sweepSooner instead of sweepEvery.
	manyLeases  = 250
	sweepSooner = time.Minute
)

// A sweeper deletes the Leases that pawl has created and nobody has used for a day.
//
// Only a write starts a sweep. If the backend has not swept yet, a write that creates a Lease starts
// one at once, because only such writes add to the number of Leases. Otherwise a sweep is due once an
// hour, or once a minute while the backend creates many Leases. A failed sweep is not reported, because
// the user's Role need not allow sweeping.
//
// Kubernetes has no time to live for a Lease, so nothing else would remove one. The time after which a
// Lease may be deleted is in its label untilLabel. The server can therefore select the few unused
// Leases, which makes a sweep cheap enough even for a short-lived process.
type sweeper struct {
	api     *api
	created atomic.Int64 // the number of Leases created since the last sweep began
	running atomic.Bool

	mu     sync.Mutex
	last   time.Time          // when the last sweep began, or else when the backend was created; guarded by mu
	done   chan struct{}      // closed when the last sweep has finished; nil before the first; guarded by mu
	cancel context.CancelFunc // cancels the last sweep; guarded by mu
	closed bool               // guarded by mu
}

func newSweeper(a *api) *sweeper { return &sweeper{api: a, last: time.Now()} }

// wrote is called after each write. If a sweep (the deletion of unused Leases) is due, wrote starts
// it. The argument date is the server's time, and the argument created says whether the write created
// a Lease.
func (s *sweeper) wrote(date time.Time, created bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if created {
		s.created.Add(1)
	}
	pause := sweepEvery
	if s.created.Load() >= manyLeases {
		pause = sweepSooner
	}

	isFirst := created && s.done == nil
	due := isFirst || time.Since(s.last) >= pause
	if !due || s.closed || date.IsZero() {
		return
	}
	if s.running.Swap(true) {
		return // the last sweep has not finished
	}
	s.created.Store(0)
	ctx, cancel := context.WithTimeout(context.Background(), sweepTime)
	done := make(chan struct{})
	s.last, s.done, s.cancel = time.Now(), done, cancel
	go func() {
		defer close(done)
		defer s.running.Store(false)
		defer cancel()
		s.sweep(ctx, date)
	}()
}

// sweep deletes the Leases that are unused at date, the server's time. By default it deletes one at a
// time, so that an idle client sends no burst of requests. Each Lease that the backend creates during
// the sweep allows two extra deletions to run concurrently. The sweep therefore keeps up with any
// number of goroutines that create Leases.
func (s *sweeper) sweep(ctx context.Context, date time.Time) {
	extra := 0
	for p, err := range s.api.pages(ctx, fmt.Sprintf("%s,%s<%d", madeLabel, untilLabel, date.Unix())) {
		if err != nil {
			return
		}
		for left := slices.DeleteFunc(p.Items, func(l lease) bool { return !l.unused(p.date) }); len(left) > 0; {
			n := min(len(left), 1+2*int(s.created.Load())-extra)
			if !s.remove(ctx, left[:n]) {
				return
			}
			left, extra = left[n:], extra+n-1
		}
	}
}

// remove deletes the Leases concurrently, each on condition that it is unchanged since it was listed.
// A Lease therefore stays if somebody has acquired or recreated it in the meantime, however stale the
// list or late the request. remove returns false after an error.
func (s *sweeper) remove(ctx context.Context, leases []lease) bool {
	var (
		all    sync.WaitGroup
		failed atomic.Bool
	)
	for _, l := range leases {
		all.Go(func() {
			// With these conditions, a delete that arrives late removes no lock.
			a, err := send(ctx, s.api.lists, http.MethodDelete, s.api.leases()+"/"+l.Metadata.Name, map[string]any{
				"preconditions": map[string]string{"uid": l.Metadata.UID, "resourceVersion": l.Metadata.ResourceVersion},
			})
			switch {
			case err != nil,
				a.Status/100 != 2 && !lostRace(a):
				failed.Store(true)
			}
		})
	}
	all.Wait()
	return !failed.Load()
}

// unused reports whether l may be deleted at date, the server's time. A Lease stays if another program
// holds or owns it. It also stays if its record is damaged, so that somebody can investigate.
func (l *lease) unused(date time.Time) bool {
	m := &l.Metadata
	until, err := strconv.ParseInt(m.Labels[untilLabel], 10, 64)
	foreign := l.foreign()
	hasForeignHolder := foreign != nil && foreign.ID != ""
	if hasForeignHolder || l.coordinated() {
		return false
	}
	// If the Lease names a holder, that holder must also have expired at least an hour ago by the
	// clients' clocks. Otherwise one API server with a wrong clock could get a held Lease deleted.
	if l.Spec.HolderIdentity != "" && time.Since(l.Spec.RenewTime) < time.Duration(l.Spec.LeaseDurationSeconds)*time.Second+time.Hour {
		return false
	}
	var r struct {
		Key    string
		Writes []string
	}
	whole := json.Unmarshal([]byte(m.Annotations[recordNote]), &r) == nil && leaseName(r.Key) == m.Name && len(r.Writes) > 0
	return err == nil && until < date.Unix() && m.Labels[madeLabel] == "true" && len(m.OwnerReferences) == 0 &&
		m.UID != "" && m.ResourceVersion != "" && whole
}

func (s *sweeper) close() {
	s.mu.Lock()
	s.closed = true
	done, cancel := s.done, s.cancel
	s.mu.Unlock()
	if done == nil {
		return
	}
	defer cancel()
	select {
	case <-done:
	case <-time.After(sweepGrace):
	}
}
