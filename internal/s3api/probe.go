package s3api

import (
	"bytes"
	"context"
	crypto "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/storehttp"
)

const (
	// probeObjects is how many objects the probes of all clients share. Cron starts many clients at
	// once, and some servers take a second for each rival writer.
	probeObjects = 256

	// probeRivals is how often one call begins again, because another client has used the same object.
	probeRivals = 8

	// throttledWrite is less than a write waits if the server takes one in a second.
	throttledWrite = 500 * time.Millisecond
)

// A Probe finds out whether a server can keep locks. Some servers take a condition and ignore it,
// and there every client would get every lock.
//
// A probe writes an object that is no lock. It then sends two writes whose conditions are false, and
// reads the object again. Only a clear answer to each request counts.
//
// Each process probes for itself. A result in the bucket could not be trusted, because the server
// or its proxy can change. The write that must succeed finds a cache, a changed ETag, and servers
// that want If-Match without quotes.
type Probe struct {
	bucket    *Bucket
	passed    atomic.Bool
	throttled atomic.Bool   // see FoundThrottle
	turn      chan struct{} // has a value while a call runs

	// The rest is guarded by turn. It outlasts a call, because on a slow network no single attempt
	// of a client may have time for all requests.
	next  step
	name  string
	old   string // the ETag before our write
	sent  []byte // by our last write
	bare  bool   // our write has tried old without quotes
	busy  int    // how often the server was too busy for a write
	wrote bool   // until then, a busy server shows no limit on one object
}

// A step makes one request, and returns the next step. After the last one it returns nil.
type step func(*Probe, context.Context) (step, error)

// NewProbe returns a probe of b that has sent nothing yet.
func NewProbe(b *Bucket) *Probe { return &Probe{bucket: b, turn: make(chan struct{}, 1)} }

// Run returns nil if the server honours both conditions. From then on it sends nothing. If the server
// can't keep locks, the error is [driver.ErrUnsupported]. Any other error proves nothing, and the next
// call goes on from there.
func (p *Probe) Run(ctx context.Context) error {
	if p.passed.Load() {
		return nil
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for rivals := 0; !p.passed.Load(); {
		if p.next == nil {
			p.next, p.name = (*Probe).read, fmt.Sprint(Probes, rand.N(probeObjects))
		}
		next, err := p.next(p, ctx)
		switch {
		case errors.Is(err, errRival), errors.Is(err, errMissing):
			p.next = nil
			if rivals++; rivals >= probeRivals {
				return errRival
			}
		case errors.Is(err, errForeign):
			p.next = nil
			if rivals++; rivals >= probeRivals {
				return fmt.Errorf("%w: %q %w: use a prefix that only pawl uses", driver.ErrUnsupported, p.bucket.Prefix+p.name, err)
			}
		case errors.Is(err, errNoETag):
			p.next = nil
			return fmt.Errorf("%w: %w", driver.ErrUnsupported, err)
		case errors.Is(err, driver.ErrUnsupported):
			p.next = nil
			return err
		case err != nil:
			return err
		default:
			p.next = next
			p.passed.Store(next == nil)
		}
	}
	return nil
}

// FoundThrottle reports, once, whether the server was too busy for the writes of the probe again and
// again. They follow each other at once, so they meet any limit on the writes to one object.
func (p *Probe) FoundThrottle() bool { return p.throttled.Swap(false) }

var errRival = errors.New("other clients keep changing the objects that pawl uses to test the server")

var errForeign = errors.New("belongs to another program")

// ProbeMark begins each object of a probe. A probe overwrites no other.
const ProbeMark = `{"about":"pawl tests conditional writes with this object"`

func (p *Probe) read(ctx context.Context) (step, error) {
	o, err := p.bucket.Get(ctx, p.name)
	if o.ETag != "" && !bytes.HasPrefix(o.Data, []byte(ProbeMark)) {
		return nil, errForeign
	}
	p.old, p.bare = o.ETag, false
	p.bucket.unquoted.Store(false)
	return (*Probe).write, err
}

// write has a true condition.
func (p *Probe) write(ctx context.Context) (step, error) {
	tag, err := p.put(ctx, p.old)
	switch {
	case tag == "":
		return (*Probe).explainRefusal, err
	case p.old == "":
		return (*Probe).readCreated, nil
	}
	return (*Probe).createAgain, nil
}

// readCreated gets an ETag the way that locks do, for a write with If-Match.
func (p *Probe) readCreated(ctx context.Context) (step, error) {
	o, err := p.bucket.Get(ctx, p.name)
	if err == nil && o.ETag == "" {
		return nil, errCache
	}
	p.old = o.ETag
	return (*Probe).write, err
}

// explainRefusal finds out why a true condition has failed. On such a server no lock could be renewed.
func (p *Probe) explainRefusal(ctx context.Context) (step, error) {
	o, err := p.bucket.Get(ctx, p.name)
	switch {
	case err != nil:
		return nil, err
	case bytes.Equal(o.Data, p.sent) && p.old == "": // a proxy has sent our write twice
		p.old = o.ETag
		return (*Probe).write, nil
	case bytes.Equal(o.Data, p.sent):
		return (*Probe).createAgain, nil
	case o.ETag != p.old:
		return nil, errRival
	case p.old != "" && !p.bare:
		p.bare = true
		p.bucket.unquoted.Store(true)
		return (*Probe).write, nil
	}
	return nil, fmt.Errorf("%w: the server rejected a conditional write with the ETag that it had just returned: make sure that no proxy caches objects or changes their ETag", driver.ErrUnsupported)
}

func (p *Probe) createAgain(ctx context.Context) (step, error) {
	return (*Probe).writeOverOld, p.mustFail(ctx, "", "If-None-Match")
}

func (p *Probe) writeOverOld(ctx context.Context) (step, error) {
	return (*Probe).readAgain, p.mustFail(ctx, p.old, "If-Match")
}

func (p *Probe) mustFail(ctx context.Context, old, header string) error {
	tag, err := p.put(ctx, old)
	if tag != "" {
		return fmt.Errorf("%w: the server ignores %s on a write, so every client would get every lock: use a server or version that supports conditional writes", driver.ErrUnsupported, header)
	}
	return err
}

func (p *Probe) readAgain(ctx context.Context) (step, error) {
	o, err := p.bucket.Get(ctx, p.name)
	switch {
	case err != nil:
		return nil, err
	case o.ETag == p.old:
		return nil, errCache
	case o.ETag == "":
		return nil, errRival
	case bytes.Equal(o.Data, p.sent):
		return nil, fmt.Errorf("%w: the server applied a write that it reported as rejected: use another server or version", driver.ErrUnsupported)
	}
	return nil, nil
}

// put writes a new content each time, so that no ETag comes back.
func (p *Probe) put(ctx context.Context, old string) (string, error) {
	p.sent = fmt.Appendf(nil, `%s,"write":%q}`, ProbeMark, crypto.Text())
	sent, before := time.Now(), p.busy
	o, err := p.bucket.put(ctx, p.name, old, p.sent, func(context.Context) *storehttp.Answer {
		p.busy++
		return nil
	})
	if p.wrote && p.busy > max(1, before) && time.Since(sent) > throttledWrite {
		p.throttled.Store(true)
	}
	p.wrote = p.wrote || o.ETag != ""
	return o.ETag, err
}
