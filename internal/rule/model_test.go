package rule_test

import (
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A model is a naive implementation of the granting rule in the package documentation. Unlike a Line,
// it remembers everything that ever happened on a key.
type model struct {
	order   []string // the live claims, in order of arrival
	claims  map[string]*modelClaim
	granted map[string]bool // the IDs that were ever granted
	forced  map[string]bool
	lastID  string // the ID of the latest grant
	top     uint64 // the greatest token of all grants and floors
}

type modelClaim struct {
	driver.Claim
	held, kept bool
	ends       time.Duration
}

func newModel() *model {
	return &model{claims: make(map[string]*modelClaim), granted: make(map[string]bool), forced: make(map[string]bool)}
}

// pass drops the claims that have expired by now.
func (m *model) pass(now time.Duration) {
	for _, id := range slices.Clone(m.order) {
		if m.claims[id].ends <= now {
			m.remove(id)
		}
	}
}

func (m *model) remove(id string) {
	delete(m.claims, id)
	m.order = slices.DeleteFunc(m.order, func(x string) bool { return x == id })
}

// fits is the granting rule: the weights of all live claims ahead of c, plus its own, must not exceed
// its capacity, and no claim ahead of it may be waiting.
func (m *model) fits(c driver.Claim) bool {
	var ahead int64
	for _, id := range m.order {
		if id == c.ID {
			break
		}
		if !m.claims[id].held {
			return false
		}
		ahead += int64(m.claims[id].Units())
	}
	if c.Exclusive() {
		return ahead == 0
	}
	return ahead+int64(c.Weight) <= int64(c.Capacity)
}

// An outcome is the expected result of an operation.
type outcome string

const (
	yes    outcome = "done"
	held   outcome = "held"
	lost   outcome = "lost"
	unsure outcome = "done or lost" // the line lacks the history to tell which
)

func (m *model) acquire(c driver.Claim, now time.Duration) outcome {
	old := m.claims[c.ID]
	switch {
	case old != nil && old.kept:
		return lost
	case old != nil && old.held:
		old.ends = now + c.TTL
		return yes
	case m.granted[c.ID]:
		return lost
	case old == nil:
		m.order = append(m.order, c.ID)
	}
	m.claims[c.ID] = &modelClaim{Claim: c, ends: now + c.TTL}
	if m.fits(c) {
		m.claims[c.ID].held = true
		m.granted[c.ID], m.lastID = true, c.ID
		return yes
	}
	if !c.Queue {
		m.remove(c.ID)
	}
	return held
}

func (m *model) renew(c driver.Claim, now time.Duration) outcome {
	old := m.claims[c.ID]
	if old == nil || !old.held || old.kept || old.Grant.Token != c.Grant.Token {
		return lost
	}
	old.ends = now + c.TTL
	m.top = max(m.top, c.Floor)
	return yes
}

func (m *model) release(c driver.Claim, now time.Duration) outcome {
	old := m.claims[c.ID]
	switch {
	case old == nil && m.forced[c.ID] && c.Grant.Token != 0:
		return lost
	case old == nil && (c.Grant.Token == 0 || m.lastID == c.ID):
		return yes
	case old == nil:
		return unsure
	case old.kept:
		return yes
	case old.held && c.Keep > 0:
		old.kept, old.ends = true, now+c.Keep
		return yes
	}
	m.remove(c.ID)
	return yes
}

func (m *model) revoke(id string, force bool) outcome {
	old := m.claims[id]
	if old == nil || !old.held {
		return lost
	}
	if force {
		m.forced[id] = true
		m.remove(id)
	}
	return yes
}
