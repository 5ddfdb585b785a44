package coretest_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// Every option is in force on every path that makes or continues a lease. The exceptions are those of
// docs/reference/go.md, and must stay too, because programs rely on them.
func TestEveryOptionOnEveryPath(t *testing.T) {
	for _, path := range leasePaths() {
		for _, probe := range optionProbes() {
			t.Run(path.name+"/"+probe.field, func(t *testing.T) {
				want := !slices.Contains(strings.Fields(path.ignores), probe.field)
				if got := probe.run(t, path, probe.options); got != want {
					t.Errorf("in force: got %v, want %v", got, want)
				}
			})
		}
	}
}

func TestEveryOptionHasAProbeThatCanFail(t *testing.T) {
	for field := range reflect.TypeFor[pawl.Options]().Fields() {
		if !slices.ContainsFunc(optionProbes(), func(p optionProbe) bool { return p.field == field.Name }) {
			t.Errorf("Options.%s has no row: add one to optionProbes", field.Name)
		}
	}
	for _, probe := range optionProbes() {
		if !slices.ContainsFunc(leasePaths(), func(path leasePath) bool { return !probe.run(t, path, pawl.Options{}) }) {
			t.Errorf("the probe of %s passes without the option", probe.field)
		}
	}
}

// A leasePath is a way to get a lease on the key k.
type leasePath struct {
	name    string
	ignores string // the options of optionScene.set that have no effect
	get     func(optionScene) (*pawl.Lease, error)
}

func leasePaths() []leasePath {
	const ofALease = "TTL RenewEvery Drift Grace MaxHold MinHold Label Observer"
	type s = optionScene
	return []leasePath{
		{"Acquire", "", func(s s) (*pawl.Lease, error) { return s.set.Mutex("k").Acquire(s.ctx) }},
		{"TryAcquire", "Wait", func(s s) (*pawl.Lease, error) { return s.set.Mutex("k").TryAcquire(s.ctx) }},
		{"Do", "", func(s s) (*pawl.Lease, error) { return s.inside(s.set.Mutex("k").Do) }},
		{"a second With", "", func(s s) (*pawl.Lease, error) { return s.set.With(pawl.Options{}).Mutex("k").Acquire(s.ctx) }},
		{"Semaphore", "", func(s s) (*pawl.Lease, error) { return s.set.Semaphore("k", 2).Acquire(s.ctx) }},
		{"ReadLock", "", func(s s) (*pawl.Lease, error) { return s.set.ReadLock("k").Acquire(s.ctx) }},
		{"hand-over", "", func(s s) (*pawl.Lease, error) { return s.behind(s.set) }},
		{"behind other options", "", func(s s) (*pawl.Lease, error) { return s.behind(s.plain) }},
		{"behind callers that time out", "", func(s s) (*pawl.Lease, error) {
			hasty := s.plain.With(pawl.Options{Wait: time.Second})
			return s.behind(hasty, hasty, hasty, hasty)
		}},
		{"Multi, on its lock", "Wait", func(s s) (*pawl.Lease, error) { return onlyLease(s.plain.Multi(s.set.Mutex("k")).Acquire(s.ctx)) }},
		{"Multi, on itself", ofALease, func(s s) (*pawl.Lease, error) { return onlyLease(s.set.Multi(s.plain.Mutex("k")).Acquire(s.ctx)) }},
		{"Multi.TryAcquire", "Wait", func(s s) (*pawl.Lease, error) { return onlyLease(s.set.Multi(s.set.Mutex("k")).TryAcquire(s.ctx)) }},
		{"Once.Lock", "", func(s s) (*pawl.Lease, error) { return s.set.Once("k", time.Second).Lock().Acquire(s.ctx) }},
		{"Once.Do", "Wait", func(s s) (*pawl.Lease, error) {
			return s.inside(func(ctx context.Context, f leaseWork) error {
				_, err := s.set.Once("k", time.Second).Do(ctx, f)
				return err
			})
		}},
		{"Election.Campaign", "", func(s s) (*pawl.Lease, error) { return s.set.Election("k").Campaign(s.ctx) }},
		{"Election.Run", "Wait", func(s s) (*pawl.Lease, error) { return s.inside(s.set.Election("k").Run) }},
		{"Reentrant, outer", "", func(s s) (*pawl.Lease, error) { return s.nest(s.set, s.plain) }},
		{"Reentrant, inner", ofALease + " Wait", func(s s) (*pawl.Lease, error) { return s.nest(s.plain, s.set) }},
		{"Downgrade, from", "", func(s s) (*pawl.Lease, error) { return s.downgrade(s.set, s.plain) }},
		{"Downgrade, to", ofALease + " Wait", func(s s) (*pawl.Lease, error) { return s.downgrade(s.plain, s.set) }},
		{"Renew", "", func(s s) (*pawl.Lease, error) {
			return s.then(s.set.Mutex("k"), func(l *pawl.Lease) (*pawl.Lease, error) { return l, l.Renew(s.ctx) })
		}},
		{"Detach", "RenewEvery Drift Grace MaxHold Observer", func(s s) (*pawl.Lease, error) { return s.pass(s.set, s.plain) }},
		{"Resume", "TTL Label Wait", func(s s) (*pawl.Lease, error) { return s.pass(s.plain, s.set) }},
	}
}

// An optionProbe sets one field of Options, and tells from a lease's behaviour whether it is in force.
type optionProbe struct {
	field   string
	options pawl.Options
	inForce func(optionScene) bool
}

func optionProbes() []optionProbe {
	var renewals atomic.Int64
	counter := &pawl.Observer{Renewed: func(*pawl.Lease, time.Duration, time.Duration) { renewals.Add(1) }}
	clock := new(offset)
	const renewedTwice = 25 * time.Second
	return []optionProbe{
		{"TTL", pawl.Options{TTL: time.Hour}, func(s optionScene) bool {
			l := s.lease()
			return s.storedAfter(25*time.Minute).Left > 50*time.Minute && l.Check(45*time.Minute) == nil
		}},
		{"RenewEvery", pawl.Options{RenewEvery: time.Second}, func(s optionScene) bool {
			s.lease()
			return s.storedAfter(5*time.Second).Left > 28*time.Second
		}},
		{"RenewEvery", pawl.Options{RenewEvery: -1}, func(s optionScene) bool { return endsWithin(s.lease(), 25*time.Second, pawl.DefaultTTL) }},
		{"Wait", pawl.Options{Wait: 5 * time.Second}, func(s optionScene) bool {
			s.link.Fail(pawl.ErrHeld, backendtest.Acquire)
			s.ctx = after(s.t, 7*time.Second)
			began := time.Now()
			_, err := s.path.get(s)
			return errors.Is(err, pawl.ErrHeld) && time.Since(began).Round(time.Second) == 5*time.Second
		}},
		{"Drift", pawl.Options{Drift: 0.4}, func(s optionScene) bool { return s.lease().Check(18*time.Second) != nil }},
		{"Grace", pawl.Options{Grace: time.Hour}, func(s optionScene) bool {
			l := s.lease()
			return s.storedAfter(renewedTwice).Left > time.Hour && l.Check(pawl.DefaultTTL) != nil
		}},
		{"MaxHold", pawl.Options{MaxHold: time.Minute}, func(s optionScene) bool { return endsWithin(s.lease(), 59*time.Second, time.Minute) }},
		{"MinHold", pawl.Options{MinHold: time.Minute}, func(s optionScene) bool {
			return s.lease().Release(s.ctx) == nil && s.storedAfter(59*time.Second).Done
		}},
		{"Handover", pawl.Options{Handover: 1}, func(s optionScene) bool { return s.lease().Token().Number == s.storedAfter(0).Grant.Token }},
		{"Label", pawl.Options{Label: "mine"}, func(s optionScene) bool {
			s.lease()
			return s.storedAfter(renewedTwice).Label == "mine"
		}},
		{"Observer", pawl.Options{Observer: counter}, func(s optionScene) bool {
			s.lease()
			renewals.Store(0)
			time.Sleep(renewedTwice)
			return renewals.Load() == 2
		}},
		{"Clock", pawl.Options{Clock: clock}, func(s optionScene) bool {
			l := s.lease()
			clock.slept.Add(int64(time.Hour))
			return !l.Valid()
		}},
		{"ConcurrentAttempts", pawl.Options{ConcurrentAttempts: 1}, func(s optionScene) bool {
			s.link.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
				if c.Key == "slow" {
					time.Sleep(2 * time.Second)
				}
				return s.link.Backend.Acquire(ctx, c)
			}
			go s.plain.Mutex("slow").TryAcquire(s.ctx)
			synctest.Wait()
			began := time.Now()
			s.lease()
			return time.Since(began) >= 2*time.Second
		}},
	}
}

func (p optionProbe) run(t *testing.T, path leasePath, o pawl.Options) (inForce bool) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
		s := optionScene{t: t, ctx: ctx, path: path, link: &backendtest.Faulty{Backend: memory.New(store)}}
		s.rival = newClient(t, memory.New(store), nil)
		s.plain = newClient(t, s.link, &pawl.Options{TTL: pawl.DefaultTTL, Clock: o.Clock, ConcurrentAttempts: o.ConcurrentAttempts})
		o.Clock = nil // only New takes it
		s.set = s.plain.With(o)
		defer time.Sleep(time.Minute) // for the withdrawals
		defer s.rival.Close()
		defer s.plain.Close()
		defer cancel()
		inForce = p.inForce(s)
	})
	return inForce
}

// An optionScene is one cell of the table.
type optionScene struct {
	t     *testing.T
	ctx   context.Context
	path  leasePath
	link  *backendtest.Faulty // the backend of plain and set
	plain *pawl.Client
	set   *pawl.Client // plain with the probe's option
	rival *pawl.Client
}

func (s optionScene) lease() *pawl.Lease {
	l, err := s.path.get(s)
	if err != nil {
		s.t.Fatal(err)
	}
	return l
}

// storedAfter sleeps, and returns the store's holder, if it has one.
func (s optionScene) storedAfter(d time.Duration) pawl.Holder {
	time.Sleep(d)
	state, err := s.rival.Inspect(s.ctx, "k")
	if err != nil {
		s.t.Fatal(err)
	}
	return append(state.Holders, pawl.Holder{})[0]
}

type leaseWork = func(context.Context, *pawl.Lease) error

// inside returns the lease under which do calls its function. That function returns when the test ends.
func (s optionScene) inside(do func(context.Context, leaseWork) error) (*pawl.Lease, error) {
	leases, ended := make(chan *pawl.Lease, 1), make(chan error, 1)
	go func() {
		ended <- do(s.ctx, func(_ context.Context, l *pawl.Lease) error {
			leases <- l
			<-s.ctx.Done()
			return nil
		})
	}()
	select {
	case l := <-leases:
		return l, nil
	case err := <-ended:
		return nil, err
	}
}

// behind queues one caller of each client, and then that of set, while a rival holds the key for 1.1 s.
func (s optionScene) behind(ahead ...*pawl.Client) (*pawl.Lease, error) {
	held := acquire(s.t, s.rival.Mutex("k"))
	time.AfterFunc(1100*time.Millisecond, func() { held.Release(s.ctx) })
	for _, c := range ahead {
		go c.Mutex("k").Do(s.ctx, noWork)
		time.Sleep(10 * time.Millisecond)
	}
	return s.set.Mutex("k").Acquire(s.ctx)
}

func (s optionScene) then(first *pawl.Lock, next func(*pawl.Lease) (*pawl.Lease, error)) (*pawl.Lease, error) {
	l, err := first.Acquire(s.ctx)
	if err != nil {
		return nil, err
	}
	return next(l)
}

// nest returns an inner lease, whose release also releases the outer one.
func (s optionScene) nest(outer, inner *pawl.Client) (*pawl.Lease, error) {
	return s.then(outer.Mutex("k").Reentrant(), func(l *pawl.Lease) (*pawl.Lease, error) {
		nested, err := inner.Mutex("k").Reentrant().Acquire(l.Context(s.ctx))
		if err == nil {
			context.AfterFunc(nested.Context(s.ctx), func() { l.Release(s.ctx) })
		}
		return nested, err
	})
}

func (s optionScene) downgrade(from, to *pawl.Client) (*pawl.Lease, error) {
	return s.then(from.WriteLock("k"), func(l *pawl.Lease) (*pawl.Lease, error) { return l, l.Downgrade(s.ctx, to.ReadLock("k")) })
}

func (s optionScene) pass(from, to *pawl.Client) (*pawl.Lease, error) {
	return s.then(from.Mutex("k"), func(l *pawl.Lease) (*pawl.Lease, error) { return to.Resume(s.ctx, detach(s.t, l)) })
}

func onlyLease(leases pawl.MultiLease, err error) (*pawl.Lease, error) {
	if err != nil {
		return nil, err
	}
	return leases[0], nil
}

func endsWithin(l *pawl.Lease, from, to time.Duration) bool {
	time.Sleep(from)
	lasted := l.Valid()
	time.Sleep(to - from)
	return lasted && !l.Valid()
}
