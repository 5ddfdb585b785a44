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
	sweepTime  = 5 * time.Minute // limits one sweep
	sweepGrace = time.Second     // for which Close lets a sweep go on, so that short processes sweep too

	// After so many new Leases, the next sweep comes sooner.
	manyLeases  = 250
	sweepSooner = time.Minute
)

// A sweeper removes the Leases that pawl has made and nobody has used for a day. It begins when
// this backend first creates a Lease, because only that adds to them, and then once an hour
// after a write, or once a minute while it creates many.
// A sweep that fails is not reported: the Role need not allow it.
//
// Kubernetes has no time to live for a Lease, so nothing else would remove one. The time is a
// label, so the server selects the few unused Leases, and a short process can afford to ask.
type sweeper struct {
	api     *api
	created atomic.Int64 // Leases, since the last sweep began
	running atomic.Bool

	mu     sync.Mutex
	last   time.Time          // when the last sweep began, or else the backend; guarded by mu
	done   chan struct{}      // of the last sweep, nil before the first; guarded by mu
	cancel context.CancelFunc // of the last sweep; guarded by mu
	closed bool               // guarded by mu
}

func newSweeper(a *api) *sweeper { return &sweeper{api: a, last: time.Now()} }

// wrote begins a sweep if one is due. The server's clock has shown date.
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

// sweep deletes one Lease at a time, and beside it two for each that the backend has created
// meanwhile. So it keeps pace with any number of goroutines, and an idle client sends no burst.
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

// remove deletes each Lease only if it is still as the list has shown it. So a Lease stays if
// somebody has taken it meanwhile, or has made it anew, or if the list or the request is late.
// It returns false after an error.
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

// unused reports whether l may go at date. It stays if another program holds it or owns it, and if
// its record is damaged, so that somebody can look at it.
func (l *lease) unused(date time.Time) bool {
	m := &l.Metadata
	until, err := strconv.ParseInt(m.Labels[untilLabel], 10, 64)
	foreign := l.foreign()
	hasForeignHolder := foreign != nil && foreign.ID != ""
	if hasForeignHolder || l.coordinated() {
		return false
	}
	// The clients' clocks must agree that the holder has ended, or one wrong server could end it.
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
