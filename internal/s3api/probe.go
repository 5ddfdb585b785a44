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
	// probeObjects is the number of test objects. Each probe picks one of them at random, so that
	// clients rarely share one. Cron starts many clients simultaneously, and some servers take a second
	// for each concurrent writer of the same object.
	probeObjects = 256

	// probeRivals limits how often one call of Run restarts the probe because another client has used
	// the same test object.
	probeRivals = 8

	// throttledWrite is a lower bound on how long a write waits on a server that accepts one write a
	// second.
	throttledWrite = 500 * time.Millisecond
)

// A Probe finds out whether a server can store locks safely. Some servers accept a conditional write
// but ignore its condition. On such a server, every client would get every lock.
//
// A probe first writes a test object, which is not a lock. The condition of that write is true, so a
// rejection reveals a cache, a proxy that alters ETags, or a server that needs If-Match without quotes.
// The probe then sends two writes whose conditions are false, and reads the object again. The probe
// passes only if each request gets a response that leaves no doubt about its outcome.
//
// Each process runs its own probe. A result stored in the bucket could not be trusted, because the
// server or its proxy can change.
type Probe struct {
	bucket    *Bucket
	passed    atomic.Bool
	throttled atomic.Bool   // see FoundThrottle
	turn      chan struct{} // a semaphore of size 1, held while Run is in progress

	// The remaining fields are guarded by the semaphore turn. They keep the probe's progress between
	// calls of Run, because on a slow network a single attempt to acquire a lock may be too short for
	// all of the probe's requests.
	next  step
	name  string
	old   string // the object's ETag before the probe's write
	sent  []byte // the content of the probe's last write
	bare  bool   // the write has been retried without quotes around the ETag in If-Match
	busy  int    // how often the server was too busy for a write
	wrote bool   // a write has succeeded; before that, a busy response is no sign of a rate limit on one object
}

// A step sends one of a probe's requests, and returns the next step, or nil after the last.
type step func(*Probe, context.Context) (step, error)

// NewProbe returns a probe for b. It sends no request.
func NewProbe(b *Bucket) *Probe { return &Probe{bucket: b, turn: make(chan struct{}, 1)} }

// Run returns nil if the server honours both If-Match and If-None-Match. Later calls then send no
// requests. If the server can't store locks safely, the error is [driver.ErrUnsupported]. Any other
// error is inconclusive, and the next call resumes the probe.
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

// FoundThrottle reports whether the server seems to limit the rate of writes to one object. The
// evidence is repeated busy responses to the probe's writes, which are sent back to back and so run
// into any such limit. Each call resets the flag that records this, so the finding is reported only
// once.
func (p *Probe) FoundThrottle() bool { return p.throttled.Swap(false) }

var errRival = errors.New("other clients keep changing the objects that pawl uses to test the server")

var errForeign = errors.New("belongs to another program")

// ProbeMark is the start of every probe object's content. A probe never overwrites an object whose
// content starts differently.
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

// write makes a conditional write whose condition is true, so it should succeed.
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

// readCreated reads the ETag of the test object that the probe has just created, so that the next step
// can test a write with If-Match. It gets the ETag from a GET, as the code that acquires a lock does.
func (p *Probe) readCreated(ctx context.Context) (step, error) {
	o, err := p.bucket.Get(ctx, p.name)
	if err == nil && o.ETag == "" {
		return nil, errCache
	}
	p.old = o.ETag
	return (*Probe).write, err
}

// explainRefusal finds out why a write was rejected although its condition should have been true. If
// the server is at fault, it can't store locks, because it would reject their renewals too.
func (p *Probe) explainRefusal(ctx context.Context) (step, error) {
	o, err := p.bucket.Get(ctx, p.name)
	switch {
	case err != nil:
		return nil, err
	case bytes.Equal(o.Data, p.sent) && p.old == "": // the write did succeed: a proxy sent it twice, and the duplicate was rejected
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

// put writes the probe's object with new random content, so that an earlier ETag never recurs.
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
