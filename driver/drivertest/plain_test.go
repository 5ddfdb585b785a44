package drivertest_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/rule"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A plain backend is the simplest one that passes the suite: a rule.Line for each key, a mutex, and
// a channel that wakes the waiters. The mutants add their bugs to it.
type plain struct {
	*lines
	flaws *flaws
}

// lines is the store of a plain backend.
type lines struct {
	mu      sync.Mutex // never held while waiting
	epoch   time.Time
	byKey   map[string]*rule.Line // guarded by mu
	changed chan struct{}         // closed and replaced when a key may have become available; guarded by mu
}

// flaws are the bugs that a plain backend can have. The zero value has none.
type flaws struct {
	around  func(op string, l *rule.Line, c *driver.Claim, now *rule.Instant, do func() (*driver.Grant, *error))
	traits  func(driver.Traits) driver.Traits
	key     func(string) string                                // changes a key before it is stored
	prefix  func(key, prefix string) bool                      // replaces strings.HasPrefix in List
	silent  func(op string, l *rule.Line, c driver.Claim) bool // if it returns true, the operation wakes no waiters
	invalid bool                                               // claims are not validated
	late    func(*rule.Line, driver.Claim) bool                // if it returns true, a request is accepted after its deadline
	deaf    bool                                               // Wait does not check the key before it sleeps
	torn    bool                                               // a call's read and write are not atomic
	waiting bool                                               // List also yields waiters
	shallow bool                                               // Inspect does not count the waiters beyond its limit
}

func newLines() *lines {
	return &lines{epoch: time.Now(), byKey: make(map[string]*rule.Line), changed: make(chan struct{})}
}

// do runs f on the line of c.Key, and wakes the waiters.
func (p plain) do(op string, c driver.Claim, f func(*rule.Line, driver.Claim, rule.Instant) (driver.Grant, error)) (driver.Grant, error) {
	key := c.Key
	if p.flaws.key != nil {
		key = p.flaws.key(key)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.byKey[key]
	if l == nil {
		l = new(rule.Line)
		p.byKey[key] = l
	}
	if p.flaws.torn {
		read := *l
		read.Entries = append([]rule.Entry(nil), l.Entries...)
		p.mu.Unlock()
		time.Sleep(time.Microsecond)
		p.mu.Lock()
		*l = read
	}
	wall := time.Now()
	now := rule.Instant{Clock: wall.Sub(p.epoch), Wall: wall}
	silent := p.flaws.silent != nil && p.flaws.silent(op, l, c)
	var (
		g   driver.Grant
		err error
	)
	if p.flaws.around == nil {
		g, err = f(l, c, now)
	} else {
		p.flaws.around(op, l, &c, &now, func() (*driver.Grant, *error) {
			g, err = f(l, c, now)
			return &g, &err
		})
	}
	if !silent && op != "wait" && op != "inspect" {
		close(p.changed)
		p.changed = make(chan struct{})
	}
	return g, err
}

func (p plain) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if err := c.Validate(p.Traits()); err != nil && !p.flaws.invalid {
		return driver.Grant{}, err
	}
	return p.do("acquire", c, func(l *rule.Line, c driver.Claim, now rule.Instant) (driver.Grant, error) {
		if ctx.Err() != nil && (p.flaws.late == nil || !p.flaws.late(l, c)) {
			return driver.Grant{}, fmt.Errorf("%w: late", driver.ErrRefused)
		}
		return l.Acquire(c, now)
	})
}

func (p plain) Wait(ctx context.Context, c driver.Claim, _ *driver.HeldError) error {
	for first := true; ; first = false {
		ready, left := false, time.Hour
		var changed chan struct{}
		p.do("wait", c, func(l *rule.Line, c driver.Claim, now rule.Instant) (driver.Grant, error) {
			ready, changed = l.Ready(c, now), p.changed
			if next, ok := l.NextExpiry(); ok {
				left = next - now.Clock
			}
			return driver.Grant{}, nil
		})
		if ready && !(first && p.flaws.deaf) {
			return nil
		}
		timer := time.NewTimer(left)
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		}
		timer.Stop()
	}
}

func (p plain) Renew(_ context.Context, c driver.Claim) (driver.Grant, error) {
	return p.do("renew", c, (*rule.Line).Renew)
}

func (p plain) Release(_ context.Context, c driver.Claim) error {
	_, err := p.do("release", c, func(l *rule.Line, c driver.Claim, now rule.Instant) (driver.Grant, error) {
		return driver.Grant{}, l.Release(c, now)
	})
	return err
}

func (p plain) Revoke(_ context.Context, key, id string, n driver.Notice) error {
	_, err := p.do("revoke", driver.Claim{Key: key, ID: id}, func(l *rule.Line, c driver.Claim, now rule.Instant) (driver.Grant, error) {
		return driver.Grant{}, l.Revoke(c.ID, n, now)
	})
	return err
}

func (p plain) Inspect(_ context.Context, key string, q driver.Query) (st driver.State, _ error) {
	p.do("inspect", driver.Claim{Key: key}, func(l *rule.Line, _ driver.Claim, now rule.Instant) (driver.Grant, error) {
		st = l.Inspect(q.Limit, now)
		return driver.Grant{}, nil
	})
	if p.flaws.shallow {
		st.Waiting = 0
		for _, h := range st.Holders {
			if !h.Held {
				st.Waiting++
			}
		}
	}
	return st, nil
}

func (p plain) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	begins := strings.HasPrefix
	if p.flaws.prefix != nil {
		begins = p.flaws.prefix
	}
	return func(yield func(driver.Holder, error) bool) {
		p.mu.Lock()
		var keys []string
		for key := range p.byKey {
			if begins(key, prefix) {
				keys = append(keys, key)
			}
		}
		p.mu.Unlock()
		for _, key := range keys {
			if ctx.Err() != nil {
				yield(driver.Holder{}, ctx.Err())
				return
			}
			st, _ := p.Inspect(ctx, key, driver.Query{Limit: driver.Unlimited})
			listed := st.Listed()
			if p.flaws.waiting {
				listed = append(listed, st.Holders[len(listed):]...)
			}
			for _, h := range listed {
				if !yield(h, nil) {
					return
				}
			}
		}
	}
}

func (p plain) Traits() driver.Traits {
	t := driver.Traits{Name: "plain", Fencing: true, Durable: true, Fair: true, Counting: true, Downgrade: true, MinTTL: time.Millisecond, MaxTTL: 24 * time.Hour}
	if p.flaws.traits != nil {
		return p.flaws.traits(t)
	}
	return t
}

func (p plain) Close() error { return nil }

// harness returns a Harness for plain backends with the flaws f. With amnesia, the store loses all
// data in a crash.
func harness(f *flaws, amnesia bool) drivertest.Harness {
	return drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			store := newLines()
			return drivertest.Store{
				Connect: func() driver.Backend { return backendtest.Stallable(plain{store, f}) },
				Stall:   backendtest.Stall,
				Crash: func() {
					if amnesia {
						*store = *newLines()
					}
				},
			}
		},
		Wrap:   synctest.Test,
		TTL:    time.Second,
		Prompt: time.Millisecond,
	}
}

func TestPlainBackendConforms(t *testing.T) {
	drivertest.Run(t, harness(new(flaws), false))
}
