package redis

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/roll"
)

// A script can reach only the keys of its own master, so each master has a roll, and all clients must
// choose the same one. On a cluster it is in the master's lowest slot. A sharding proxy hides the slots,
// so there it is the first that the master owns, among slots that are spread evenly.

const (
	slotCount   = 16384
	nextSlots   = 16  // how many of a master's slots are tried, because the lowest may be moving
	spreadSlots = 256 // how many are tried behind a proxy

	lowestLife = time.Second // how long the search of the slot map is cached
)

// meetFirst greets the first roll of home. If k has a lock's keys, it may check the permissions for
// them too.
func (a *attendance) meetFirst(ctx context.Context, c driver.Claim, k keys, home string) error {
	return a.visit(ctx, a.seat(a.lowestSlot(ctx, home), home), c, k, "")
}

// mayBeOneShard reports whether err, the error of a greeting, says nothing about other slots.
func mayBeOneShard(err error) bool {
	_, paused := errors.AsType[*QuarantineError](err)
	moving := slices.Contains([]string{"ASK", "TRYAGAIN", "MOVED"}, failure.Code(err))
	return paused || moving || failure.Unexplained(err)
}

// meetStranger greets the master id, which has just rejected an acquire of c. It returns nil if that
// acquire should be sent again.
func (a *attendance) meetStranger(ctx context.Context, c driver.Claim, k keys, id string) error {
	home, err := a.b.node.Home(ctx, k.lock)
	if err != nil {
		return failure.Refused(a.b.explain(err, greetScript, k))
	}
	s := a.seatOn(id, home)
	if s == nil {
		s, err = a.search(ctx, k, id, home)
	}
	if s != nil {
		err = a.visit(ctx, s, c, keys{}, id)
	}
	if err != nil {
		return failure.Refused(err)
	}
	return nil
}

// search returns the seat on the roll of the master id. It returns nil if there is none, and the acquire
// should be sent again.
func (a *attendance) search(ctx context.Context, k keys, id, home string) (*seat, error) {
	var failed error
	metOthers := false
	for slot := range a.candidates(ctx, k.lock, home) {
		owner, _, err := a.left(ctx, a.askNow, keys{master: a.b.names.roll(slot).master})
		switch {
		case err != nil && !mayBeOneShard(err):
			return nil, err
		case err != nil:
			failed = err
		case owner == id:
			return a.seat(slot, home), nil
		default:
			metOthers = true
		}
	}
	if !metOthers {
		return nil, failed
	}

	// The lock may have moved, or its master may have been replaced again.
	owner, _, err := a.left(ctx, a.askNow, keys{lock: k.lock})
	if err != nil || owner != id {
		return nil, err
	}
	if now, err := a.b.node.Home(ctx, k.lock); err != nil || now != home {
		return nil, nil
	}

	a.b.warnOfNoQuarantine("its proxy leaves no place for the marker on the lock's shard")
	a.mu.Lock()
	defer a.mu.Unlock()
	h := a.home(home)
	if h.rollless == nil {
		h.rollless = map[string]time.Duration{}
	}
	h.rollless[id] = a.now() + checkLife
	return nil, nil
}

// candidates yields the slots that may have the roll of the master of lock, in the order of preference.
func (a *attendance) candidates(ctx context.Context, lock, home string) iter.Seq[uint16] {
	return func(yield func(uint16) bool) {
		if a.b.names.oneSlot() {
			yield(0)
			return
		}
		if !a.owns(ctx, home, 0) || !a.owns(ctx, home, slotCount-1) { // the slot map is a real one
			for slot, n := uint16(0), 0; slot < slotCount && n < nextSlots; slot++ {
				if !a.owns(ctx, home, slot) {
					continue
				}
				if n++; !yield(slot) {
					return
				}
			}
			if now, err := a.b.node.Home(ctx, lock); err != nil || now != home {
				return // the redirections have corrected the slot map
			}
		}
		for i := range uint16(spreadSlots) {
			if !yield(bits.Reverse16(i) >> 2) { // 0, 8192, 4096, 12288 and so on
				return
			}
		}
	}
}

// lowestSlot returns the lowest slot of home in the client's slot map.
func (a *attendance) lowestSlot(ctx context.Context, home string) uint16 {
	if !a.b.sharded || a.b.names.oneSlot() {
		return 0
	}
	a.mu.Lock()
	h := a.home(home)
	lowest, cached := h.lowest, a.now() < h.lowestUntil
	a.mu.Unlock()
	if cached {
		return lowest
	}

	for slot := range uint16(slotCount) {
		if a.owns(ctx, home, slot) {
			a.mu.Lock()
			defer a.mu.Unlock()
			h.lowest, h.lowestUntil = slot, a.now()+lowestLife
			return slot
		}
	}
	return lowest // the master has been replaced meanwhile
}

func (a *attendance) owns(ctx context.Context, home string, slot uint16) bool {
	owner, err := a.b.node.Home(ctx, a.b.names.inSlot("", slot))
	return err == nil && owner == home
}

// seat returns the seat on the roll in slot, and files it under home.
func (a *attendance) seat(slot uint16, home string) *seat {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.seats[slot]
	if s == nil {
		s = &seat{keys: a.b.names.roll(slot), turn: make(chan struct{}, 1), home: home}
		a.seats[slot] = s
	}
	a.file(s, home)
	return s
}

// seatOn returns a seat of home that has checked in with the master id, or nil.
func (a *attendance) seatOn(id, home string) *seat {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.home(home).seats {
		if s.ID() == id {
			s.needed = a.now()
			return s
		}
	}
	return nil
}

// file records that s is a roll of home. It is called with mu held.
func (a *attendance) file(s *seat, home string) {
	s.needed = a.now()
	if s.home != home {
		old := a.home(s.home)
		old.seats = slices.DeleteFunc(old.seats, func(other *seat) bool { return other == s })
		s.home = home
	}
	if h := a.home(home); !slices.Contains(h.seats, s) {
		h.seats = append(h.seats, s)
	}
}

// trackSlots joins the current roll of each master that the client uses. A roll does not follow the
// slots: the lock can move, the roll can move, and a lower slot can arrive. The holder and its rivals
// would then be on different rolls. It also prunes the ledger, and does both every five seconds.
func (a *attendance) trackSlots() {
	a.mu.Lock()
	now := a.now()
	if now-a.lastTrack < roll.GreetEvery {
		a.mu.Unlock()
		return
	}
	if !a.reloading { // no request is redirected when a lower slot arrives, so ask, and go on at the next beat
		a.reloading = true
		a.mu.Unlock()
		a.b.node.ReloadSlots()
		return
	}
	a.lastTrack, a.reloading = now, false
	claims := a.ledger.Current(now)
	homes := map[string]bool{}
	for name, h := range a.homes {
		if now-h.used < roll.GreetEvery {
			homes[name] = true
		}
	}
	a.mu.Unlock()
	if !a.b.sharded {
		return
	}

	ctx, cancel := context.WithTimeout(a.closed, roll.Beat)
	defer cancel()
	for _, c := range claims {
		if home, err := a.b.node.Home(ctx, a.b.names.lock(c.Key)); err == nil {
			homes[home] = true
		}
	}
	for home := range homes {
		a.track(ctx, home)
	}
}

// track keeps the client on the rolls of home, and lets the next beat join its first one.
func (a *attendance) track(ctx context.Context, home string) {
	slot := a.lowestSlot(ctx, home)
	if !a.owns(ctx, home, slot) {
		return // it is no master any more
	}
	first := a.seat(slot, home)
	hidesSlots := a.owns(ctx, home, 0) && a.owns(ctx, home, slotCount-1)

	a.mu.Lock()
	defer a.mu.Unlock()
	now, h := a.now(), a.home(home)
	if hidesSlots {
		for _, s := range h.seats {
			s.needed = now
		}
	}
	if a.ledger.InUse(now) && now >= h.nameless {
		a.join(first, 0)
	}
}

// left runs left.lua. It returns the ID of the master that has the first of k, and how long it keeps the
// lease that args name.
func (a *attendance) left(ctx context.Context, ask asker, k keys, args ...any) (id string, left time.Duration, err error) {
	answer, err := ask(ctx, leftScript, k, args...)
	if err != nil {
		return "", 0, err
	}
	values, _ := answer.([]any)
	r := &reply{script: leftScript, values: values}
	id, left = r.string(), time.Duration(r.int())*time.Millisecond
	if r.err != nil {
		return "", 0, fmt.Errorf("%w: %w", driver.ErrRefused, r.err)
	}
	return id, left, nil
}
