package claims

import (
	"errors"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// places remembers, for one TTL, which claims are waiting in the store's queue. Their attempts are
// exempt from the limit on concurrent attempts. A caller must keep repeating its request to stay in
// the queue, and would lose its position if the limit delayed that request for too long.
type places struct {
	mu   sync.Mutex
	byID map[string]*time.Timer // guarded by mu; each timer removes its entry
}

func (p *places) has(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byID[id] != nil
}

// note updates p with the result of an attempt. A store failure changes nothing, because c may
// still be queued.
func (p *places) note(c driver.Claim, err error) {
	switch held, ok := errors.AsType[*driver.HeldError](err); {
	case ok && held.Place > 0:
		p.add(c.ID, c.TTL)
	case err == nil, ok && !c.Queue, errors.Is(err, driver.ErrLost):
		p.remove(c.ID)
	}
}

func (p *places) add(id string, ttl time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if timer := p.byID[id]; timer != nil {
		timer.Reset(ttl)
	} else {
		p.byID[id] = time.AfterFunc(ttl, func() { p.remove(id) })
	}
}

func (p *places) remove(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if timer := p.byID[id]; timer != nil {
		timer.Stop()
		delete(p.byID, id)
	}
}
