package record

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/entropy"
	"github.com/pawlock/pawl/internal/retry"
)

// A driver or a proxy may send a swap twice. The first copy succeeds, but its response is lost. The
// second copy finds a different version, and reports that it wrote nothing. To detect this, each
// write leaves a random ID in the record, and a client whose swap failed looks for its ID there.

// A history identifies the latest writes to a record.
type history struct {
	Serial uint64   `json:"serial,omitempty"` // increases by one with each write
	Writes []string `json:"writes,omitempty"` // the IDs of the latest writes, oldest first
}

const (
	maxWrites = 12
	slowSwap  = 4 // a swap is slow if it takes more than this many times as long as the last load

	// A new record starts with a random serial, below 1<<52 so that JSON parsers that use floats read
	// it exactly. If two serials differ by more than maxSerialGap, the record was deleted and
	// recreated in between.
	maxSerialGap = 1 << 24
)

// add returns a copy of h that ends with a new write, which has a random ID.
func (h history) add() history {
	if h.Serial == 0 {
		h.Serial = entropy.Uint64() % (1 << 52)
	}
	kept := h.Writes[max(0, len(h.Writes)+1-maxWrites):]
	return history{h.Serial + 1, append(slices.Clip(kept), strconv.FormatUint(entropy.Uint64(), 36))}
}

// has reports whether h includes the last write of the given history.
func (h history) has(sent history) bool {
	return slices.Contains(h.Writes, sent.Writes[len(sent.Writes)-1])
}

// same reports whether h and other end with the same write.
func (h history) same(other history) bool {
	return len(h.Writes) > 0 && h.Serial == other.Serial && slices.Equal(h.Writes, other.Writes)
}

// hasDropped reports whether h can no longer show if the last write of sent succeeded. A history keeps
// only the latest maxWrites IDs, so after that many further writes the ID would have been dropped.
// A much larger gap between the serials means something else: the record was recreated (see
// maxSerialGap).
func (h history) hasDropped(sent history) bool {
	return h.Serial >= sent.Serial+maxWrites && h.Serial < sent.Serial+maxSerialGap
}

// wrote is called after the store has reported that the swap of l failed. It refreshes k, and
// reports whether the record contains that write anyway, because the swap was sent twice. After an
// error the outcome is unknown.
//
// sent is when the swap was sent. found is the record that came with the response, if any. wrote
// uses found instead of loading the record, except in two cases:
//   - found still has the old version, so it was read before the conflicting write.
//   - The swap was slow, so the clock reading in found is too imprecise.
func (b *backend) wrote(ctx context.Context, k *keyState, found Record, sent time.Time, l *line, batch []*request) (bool, error) {
	var err error
	if found.Now.IsZero() || found.Version == k.version || time.Since(sent) > slowSwap*k.trip() {
		err = b.load(ctx, k)
	} else {
		err = k.update(found, readSince(sent, found))
	}
	if err != nil {
		return false, retry.Unknown(err)
	}
	if k.line.history.has(l.history) {
		return true, nil
	}
	for _, r := range batch {
		r.loadedBy = k
		// Remember the swap, in case it turns out to have been applied after all. Skip a request
		// whose result was ErrLost, because the swap contained no change for it.
		if !errors.Is(r.result.err, driver.ErrLost) {
			r.swaps.failed = append(r.swaps.failed, l.history)
		}
	}
	return false, nil
}

// checkRefusal returns the error to report for a swap of l that failed with err. ErrRefused means
// that nothing was written, but a store may apply a swap, become busy or read-only, and then reject
// a duplicate of it. checkRefusal therefore loads the record. It reports an unknown outcome if the
// record contains the swap, even on a replica, or if ctx expires before the record arrives.
//
// The fault that caused the rejection may also have broken the connection, so a failed load is
// retried once. If the store stays down, checkRefusal returns err unchanged. Reporting an unknown
// outcome there could hide a real loss: the caller would retry its release, get ErrLost, and assume
// that its first try had released the lock.
func (b *backend) checkRefusal(ctx context.Context, k *keyState, l *line, err error) error {
	if !errors.Is(err, driver.ErrRefused) {
		return err
	}
	for loads := 0; loads < 2 && driver.Late(ctx) == nil; loads++ {
		k.call()
		r, failed := b.store.Load(ctx, k.key)
		if retry.Hopeless(failed) {
			break
		}
		if failed != nil {
			continue
		}
		if found, failed := parse(k.key, r); failed == nil && found.history.has(l.history) {
			// Include only the text of err. If it were wrapped, the SQLite backend could recognize
			// it as a locked-file error, and retry a request that has already been applied.
			return fmt.Errorf("the store applied the request, but responded to a duplicate of it with %q", err.Error())
		}
		return err
	}
	if driver.Late(ctx) != nil {
		return retry.Unknown(err)
	}
	return err
}

// swaps tracks a request's swaps that the store reported as failed. One of them may have succeeded
// anyway, even if the next load does not show it: if the swap was sent twice, a cluster can reject
// the second copy while it is still committing the first.
type swaps struct {
	failed    []history
	wrote     bool // a later record showed that one of them succeeded
	forgotten bool // so many writes followed that a record's history could no longer show whether one succeeded
}

// find looks for the failed swaps in h, the history of a later record. It sets s.wrote if h
// contains one of them, and s.forgotten if h no longer reaches back to one of them.
func (s *swaps) find(h history) {
	s.wrote = s.wrote || slices.ContainsFunc(s.failed, h.has)
	s.forgotten = s.forgotten || slices.ContainsFunc(s.failed, h.hasDropped)
}

// unsure reports whether one of r's swaps may have been applied. If so, r must not fail with
// ErrRefused, which means that nothing was written.
func (r *request) unsure() bool { return len(r.swaps.failed) > 0 }

var errUnsure = errors.New("the lock is no longer held, possibly because an earlier attempt of this release succeeded")

// released returns the final error of the release r. If err says that the claim is gone, one of r's
// own swaps may have removed it. The result is nil if the history shows that it did, and errUnsure
// if the history no longer reaches back far enough.
func (r *request) released(err error) error {
	switch lost, ok := errors.AsType[*driver.LostError](err); {
	case ok && r.swaps.wrote:
		return nil
	case ok && r.swaps.forgotten && lost.Reason != driver.Forced:
		return errUnsure
	}
	return err
}

// revoked returns the final error of the revocation r. If err says that the claim is gone, r itself
// may have removed it. revoked returns nil if there is evidence for that:
//   - The history shows that one of r's swaps was applied.
//   - The history is too short to tell, but r is a forced release, and the stored notice has the
//     same sender and reason as n.
func (r *request) revoked(n driver.Notice, err error) error {
	switch lost, ok := errors.AsType[*driver.LostError](err); {
	case ok && r.swaps.wrote:
		return nil
	case ok && r.swaps.forgotten && n.Force && lost.Notice != nil && lost.Notice.By == n.By && lost.Notice.Why == n.Why:
		return nil
	}
	return err
}

// fail completes r with a store error or a context error.
func (r *request) fail(err error) {
	if r.ctx.Err() != nil && errors.Is(err, context.Canceled) && !errors.Is(err, r.ctx.Err()) {
		// A batch runs under one shared context, which reports only Canceled. Add the reason why
		// this request's own context ended.
		err = fmt.Errorf("%w: %w", context.Cause(r.ctx), err)
	}
	if r.unsure() {
		err = retry.Unknown(err)
	}
	r.done <- err
}
