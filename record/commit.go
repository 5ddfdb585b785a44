package record

import (
	"context"
	"slices"
	"time"
)

// Two clients never both hold, for three reasons:
//
//  1. decide grants a claim only if the record has room for it.
//  2. commit tells a result only if the store confirms that this record was the latest. Of all
//     clients that have decided on one version, the store lets only one write. It never uses a version
//     twice, even after a deletion.
//  3. A claim expires only if the store has told a time after its end. Its TTL counts from a
//     time that the store's clock had not passed when the request came: see storeTime. Its holder,
//     in package pawl, counts from before the request. So the holder stops first.
//
// The exceptions are a forced release, and a store whose clock is set forward.
//
// A known is the snapshot of one key, and one goroutine at a time uses it. A batch has requests for
// that key, which all came before commit was called. begin, adviseBefore and adviseAfter can take
// requests out, let an acquire ask for less, or cause a load. They never grant. call, beforeSwap and
// the methods that note something only serve the timing.

// commit makes one attempt for batch, with at most one swap. It answers the requests, or returns those
// that have to begin again. No other function tells a caller of a grant or a renewal.
func (b *backend) commit(ctx context.Context, k *known, batch []*request) (again []*request) {
	now, usable := k.estimate()
	if !usable {
		if err := b.load(ctx, k); err != nil {
			fail(batch, refused(err))
			return nil
		}
		now = storeTime{earliest: k.now} // no slack: the store has read its clock after the requests came
	}
	if batch = k.begin(k.adviseBefore(batch, now)); len(batch) == 0 {
		return nil
	}
	changes := make([]*change, len(batch))
	for i, r := range batch {
		changes[i] = &r.change
		r.swaps.find(k.line.history)
	}
	d := decide(k.line, &k.waiters, changes, now, b.format)
	for i, r := range batch {
		r.result = d.results[i]
	}

	var confirmed bool
	var err error
	if d.changed {
		swap := k.beforeSwap(d, now)
		confirmed, err = b.swap(ctx, k, d, now, batch)
		batch = b.adviseAfter(ctx, k, swap, confirmed, err, batch)
	} else {
		confirmed, err = b.confirm(ctx, k, !usable, batch)
	}
	switch {
	case err != nil:
		fail(batch, err)
	case !confirmed:
		return batch
	default:
		d.edit.Commit()
		for _, r := range batch {
			r.done <- r.result.err
		}
	}
	return nil
}

// swap reports whether the store has written d in place of the record that k has. If it has not,
// k has the record that was in the way.
func (b *backend) swap(ctx context.Context, k *known, d decision, now storeTime, batch []*request) (written bool, err error) {
	l, w := d.line, d.write
	l.history = l.history.add()
	if w.State, err = l.encode(); err != nil {
		return false, refused(err)
	}
	if deadline := firstDeadline(batch); !deadline.IsZero() {
		w.Before = now.earliest.Add(time.Until(deadline))
	}
	k.forget()
	sent, version, found := k.call(), "", Record{}
	if s, ok := b.store.(SwapLoader); ok {
		version, found, err = s.SwapOrLoad(ctx, k.key, k.version, w)
	} else {
		version, err = b.store.Swap(ctx, k.key, k.version, w)
	}
	switch {
	case err != nil:
		return false, b.checkRefusal(ctx, k, l, err)
	case version != "":
		k.keepOwn(l, version, w.State, sent)
		return true, nil
	}
	k.noteLostSwap(sent)
	return b.wrote(ctx, k, found, sent, l, batch)
}

// firstDeadline returns the first deadline of an acquire in batch. The store must grant nothing later.
func firstDeadline(batch []*request) (first time.Time) {
	for _, r := range batch {
		if d, ok := r.ctx.Deadline(); ok && r.op == acquireOp && (first.IsZero() || d.Before(first)) {
			first = d
		}
	}
	return first
}

// confirm reports whether results that write nothing, such as a refusal or a loss, come from the latest
// record. It must have been loaded after each request came, and a [Confirmer] must agree. A waiter that
// only stays in the backlog gets no decision, so it needs no Confirmer.
func (b *backend) confirm(ctx context.Context, k *known, justLoaded bool, batch []*request) (latest bool, err error) {
	latest = justLoaded || !slices.ContainsFunc(batch, func(r *request) bool { return r.loadedBy != k })
	if c, ok := b.store.(Confirmer); ok && latest && batch[0].lane != staying {
		k.call()
		if latest, err = c.Confirm(ctx, k.key, k.version); err != nil {
			return false, refused(err)
		}
	}
	if !latest {
		k.forget()
	}
	return latest, nil
}

// load gives k the record that the store has now.
func (b *backend) load(ctx context.Context, k *known) error {
	k.forget()
	k.call()
	r, clock, err := read(ctx, b.store, k.key)
	if err == nil {
		k.slowLooks = 0
		err = k.keep(k.key, r, clock)
	}
	if err == nil {
		k.noteRecord()
	}
	return err
}
