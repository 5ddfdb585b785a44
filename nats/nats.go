// Package nats keeps locks in the key-value bucket "pawl" of NATS JetStream. It needs NATS
// 2.11 or later. The first Acquire makes the bucket.
//
// Claims end by the clock of the server that leads the bucket. In a cluster another server can
// take over, so keep the clocks of the servers within 100 ms of each other.
// A server keeps its locks if it is killed. If its machine loses power, it may forget the last
// two minutes, unless its configuration sets sync_interval to always in the block jetstream.
package nats

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/record"
)

// Options are settings of the bucket.
type Options struct {
	Replicas int // how many servers of a cluster keep the bucket, if it has to be made. Default 1
}

const (
	bucket, records, wakes = "KV_pawl", "$KV.pawl.", "pawl.wake." // the last two begin subjects
	before                 = "Pawl-Before"                        // the header with the deadline of a write
	api                    = jetstream.DefaultAPIPrefix
	skew                   = 100 * time.Millisecond // by which the clocks of two servers may differ
)

// New returns a backend on the connection nc. Its Close leaves nc open.
func New(nc *nats.Conn, o *Options) driver.Backend { return newStore(nc, o).backend() }

func newStore(nc *nats.Conn, o *Options) *store {
	s := &store{nc: nc, follows: new(distance).pays}
	if o != nil {
		s.Options = *o
	}
	s.js, _ = jetstream.New(nc) // fails only because of an option
	return s
}

func (s *store) backend() driver.Backend { return backend{record.New(s, Traits())} }

// Traits returns the promises of the backend.
func Traits() driver.Traits {
	return driver.Traits{
		Name: "nats", Fencing: true, Fair: true, Counting: true, Blocks: true, Downgrade: true,
		MinTTL: time.Second, MaxTTL: 365 * 24 * time.Hour, ConcurrentAttempts: 128, BatchesByKey: true,
	}
}

// A store implements record.Store. NATS can't refuse a write that comes too late. So a write
// has its deadline with it, and the server adds the time when it came. A client that finds a
// late write deletes it. Then the message before it, which the bucket keeps, is the record.
type store struct {
	Options
	nc   *nats.Conn
	js   jetstream.JetStream
	last atomic.Pointer[view]

	logins  *logins // nil on a connection of the user
	follows func(trip time.Duration) bool

	loaded   atomic.Bool // a Load has succeeded
	migrated atomic.Bool // migrate has tried
}

// A view is the bucket as the server has described it last.
type view struct {
	jetstream.Stream
	sent time.Time     // our clock, before the server read its own
	trip time.Duration // of that request

	follows bool // requests follow the next write
}

// latest returns a time that the server's clock has not passed yet, even if our machine slept.
func (v *view) latest() time.Time {
	return v.CachedInfo().TimeStamp.Add(max(time.Since(v.sent), time.Now().Round(0).Sub(v.sent)))
}

func name(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) } // fits into a subject

// Load implements record.Store.
func (s *store) Load(ctx context.Context, key string) (record.Record, error) {
	if s.loaded.Load() {
		return s.load(ctx, key, s.read)
	}
	r, err := s.first(ctx, key)
	if err == nil {
		s.loaded.Store(true)
	}
	return r, err
}

// load asks for the record and the clock side by side, so it takes one round trip.
func (s *store) load(ctx context.Context, key string, get reader) (r record.Record, err error) {
	if err := s.logins.await(ctx, s.nc); err != nil {
		return r, err
	}
	v := s.last.Load()
	if v == nil {
		if v, err = s.look(ctx); err != nil {
			return r, err
		}
	}
	ctx, done := s.guard(ctx, api+"STREAM.INFO."+bucket, api+"STREAM.MSG.GET."+bucket) // one refusal may hide the other
	defer done(&err)
	var (
		found record.Record
		read  = make(chan error, 1)
	)
	go func() {
		var err error
		found, err = get(ctx, v, records+name(key))
		read <- err
	}()
	now, err := s.look(ctx)
	if err == nil {
		err = <-read
	}
	if err != nil {
		return r, err
	}
	found.Now = now.CachedInfo().TimeStamp
	return found, nil
}

// late reports whether a message that came at the time at does not count.
func late(h nats.Header, at time.Time) bool {
	deadline, err := time.Parse(time.RFC3339Nano, h.Get(before))
	return err == nil && at.After(deadline) // an error: it has no deadline
}

// A reader returns the record on a subject.
type reader func(ctx context.Context, v *view, subject string) (record.Record, error)

// read is a reader that deletes late messages.
func (s *store) read(ctx context.Context, v *view, subject string) (_ record.Record, err error) {
	ctx, done := s.guard(ctx, api+"STREAM.MSG.GET."+bucket, api+"STREAM.MSG.DELETE."+bucket)
	defer done(&err)
	for {
		r, err := peek(ctx, v, subject)
		sequence, ok := errors.AsType[lateMessage](err)
		if !ok {
			return r, err
		}
		if err := v.DeleteMsg(ctx, uint64(sequence)); err != nil && !errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
			return record.Record{}, fail(err) // it is no error if another client was faster
		}
	}
}

// A lateMessage is the sequence number of a message that does not count.
type lateMessage uint64

func (lateMessage) Error() string { return "the key's last message was stored too late" }

// peek is a reader that fails at a late message.
func peek(ctx context.Context, v *view, subject string) (record.Record, error) {
	m, err := v.GetLastMsgForSubject(ctx, subject)
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound) || errors.Is(err, jetstream.ErrStreamNotFound):
		return record.Record{}, nil
	case err != nil:
		return record.Record{}, fail(err)
	case late(m.Header, m.Time):
		return record.Record{}, lateMessage(m.Sequence)
	}
	return record.Record{Version: strconv.FormatUint(m.Sequence, 10), State: m.Data, Now: v.latest()}, nil
}

// Swap implements record.Store. Each swap comes after a Load.
func (s *store) Swap(ctx context.Context, key, old string, w record.Write) (string, error) {
	version, _, err := s.SwapOrLoad(ctx, key, old, w)
	return version, err
}

// SwapOrLoad implements record.SwapLoader.
func (s *store) SwapOrLoad(ctx context.Context, key, old string, w record.Write) (_ string, none record.Record, err error) {
	if err := s.logins.await(ctx, s.nc); err != nil {
		return "", none, err
	}
	ctx, done := s.guard(ctx, records)
	defer done(&err)
	v := s.last.Load()
	if w.Grants {
		s.migrate(ctx, v)
	}
	// A bucket that is full takes no renewals either, so the last quarter is kept for them.
	if w.Grants && v.crowded() {
		if v, err = s.look(ctx); err != nil {
			return "", none, err
		}
		if v.crowded() {
			return "", none, fmt.Errorf("%w: the NATS bucket pawl is nearly full: raise its max_bytes with nats stream edit %s", driver.ErrRefused, bucket)
		}
	}
	version, _ := strconv.ParseUint(old, 10, 64) // 0 if old is empty
	m := &nats.Msg{Subject: records + name(key), Data: w.State, Header: make(nats.Header)}
	ttl := w.Until.Sub(v.CachedInfo().TimeStamp)
	if w.Before.IsZero() {
		m.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject) // deletes the messages before it
	} else {
		m.Header.Set(before, w.Before.Format(time.RFC3339Nano))
		ttl = 2 * Traits().MaxTTL // longer than that of the message before it, which must not come back
	}
	wasOpen := !s.nc.IsClosed()
	followed := s.follow(ctx, v, key, w)
	ack, err := s.js.PublishMsg(ctx, m, jetstream.WithExpectLastSequencePerSubject(version), jetstream.WithMsgTTL(ttl))
	found := followed(err == nil || otherVersion(err))
	switch {
	case otherVersion(err):
		return "", found, nil
	case wasOpen && errors.Is(err, nats.ErrConnectionClosed): // it may have been closed behind the write
		return "", none, retry.Unknown(fail(err))
	case err != nil:
		return "", none, unwritten(key, err)
	}
	written := strconv.FormatUint(ack.Sequence, 10)
	if !w.Before.IsZero() && found.Version != written { // a load finds no late write
		// Somebody may have set the server's clock forward since we read it. Then other clients
		// take the write for a late one, so the clock is read again.
		if v, err = s.look(ctx); err != nil {
			return "", none, retry.Unknown(err)
		}
		if v.CachedInfo().TimeStamp.Add(v.skew()).After(w.Before) {
			// Too close to tell by the clock. The message has the time that all clients go by.
			stored, err := v.GetMsg(ctx, ack.Sequence)
			if err != nil {
				return "", none, retry.Unknown(fail(fmt.Errorf("the server stored the write so late that it may not be valid: %w", err)))
			}
			if late(stored.Header, stored.Time) {
				return "", none, nil
			}
		}
	}
	s.wake(w.Wakes)
	return written, none, nil
}

func (s *store) wake(id string) {
	if id != "" {
		_ = s.nc.Publish(wakes+name(id), nil) // if that gets lost, the waiter looks a second later
	}
}

// Watch implements record.Watcher. It fails only if nc is closed, and then all else does too.
func (s *store) Watch(_, id string) (<-chan struct{}, func()) {
	woken := make(chan struct{}, 1)
	sub, _ := s.nc.Subscribe(wakes+name(id), func(*nats.Msg) {
		select {
		case woken <- struct{}{}:
		default:
		}
	})
	return woken, func() { _ = sub.Unsubscribe() }
}
