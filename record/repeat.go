package record

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// A driver or a proxy may send a swap twice. The first copy writes, and its answer is lost. The
// second copy finds another version, and answers that it wrote nothing. So each write leaves a
// random ID in the record, and a client whose swap has failed looks for its ID there.

// A history has the latest writes of a record.
type history struct {
	Serial uint64   `json:"serial,omitempty"` // rises by one with each write
	Writes []string `json:"writes,omitempty"` // their IDs, oldest first
}

const (
	maxWrites = 12
	slowSwap  = 4 // times as long as the last load

	// The serial of a new record is random, and below 1<<52 for readers of JSON that have only
	// floats. If two serials are further apart than this, the record was deleted in between.
	maxSerialGap = 1 << 24
)

// add returns h with one more write.
func (h history) add() history {
	if h.Serial == 0 {
		h.Serial = rand.Uint64N(1 << 52)
	}
	kept := h.Writes[max(0, len(h.Writes)+1-maxWrites):]
	return history{h.Serial + 1, append(slices.Clip(kept), strconv.FormatUint(rand.Uint64(), 36))}
}

// has reports whether h has the last write of sent.
func (h history) has(sent history) bool {
	return slices.Contains(h.Writes, sent.Writes[len(sent.Writes)-1])
}

// same reports whether h and other end with the same write.
func (h history) same(other history) bool {
	return len(h.Writes) > 0 && h.Serial == other.Serial && slices.Equal(h.Writes, other.Writes)
}

// outran reports whether h has had so many writes that the last one of sent would have left it.
func (h history) outran(sent history) bool {
	return h.Serial >= sent.Serial+maxWrites && h.Serial < sent.Serial+maxSerialGap
}

// wrote gets the record after a swap of l has failed, and reports whether the store has carried
// out that swap all the same. After an error the outcome is unknown.
//
// The swap was sent at sent, and has brought found. If that still has the old version, the store
// has read it before the write that was in the way, so it is of no use. Nor is it after a
// slow swap, because then it tells the store's clock too roughly.
func (b *backend) wrote(ctx context.Context, k *known, found Record, sent time.Time, l *line, batch []*request) (bool, error) {
	var err error
	if found.Now.IsZero() || found.Version == k.version || time.Since(sent) > slowSwap*k.trip() {
		err = b.load(ctx, k)
	} else {
		err = k.keep(k.key, found, readSince(sent, found))
	}
	if err != nil {
		return false, retry.Unknown(err)
	}
	if k.line.history.has(l.history) {
		return true, nil
	}
	for _, r := range batch {
		r.loadedBy = k
		if !errors.Is(r.result.err, driver.ErrLost) { // else the swap had no change of r
			r.swaps.failed = append(r.swaps.failed, l.history)
		}
	}
	return false, nil
}

// checkRefusal returns the error of a swap of l. A store may become busy or read-only between two
// copies, and refuse only the second. So a refusal is an unknown outcome if the record shows the
// swap, even on a replica, or if the time is over before the record comes.
//
// The same trouble may break a connection, so a failed load is repeated once. If the store stays
// down, the refusal stands. To doubt it would hide a loss, because the caller takes ErrLost for
// success after a release with an unknown outcome.
func (b *backend) checkRefusal(ctx context.Context, k *known, l *line, err error) error {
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
			// It wraps nothing, because SQLite repeats a request that has found its file locked.
			return fmt.Errorf("the store applied the request, but responded to a duplicate of it with %q", err.Error())
		}
		return err
	}
	if driver.Late(ctx) != nil {
		return retry.Unknown(err)
	}
	return err
}

// swaps are the failed ones of a request. The load after such a swap may come too early to show
// it, because a cluster can reject the second copy while it still commits the first.
type swaps struct {
	failed    []history
	wrote     bool // a later record has shown that one of them did
	forgotten bool // a later record was too new to show that
}

// find looks for the swaps in h.
func (s *swaps) find(h history) {
	s.wrote = s.wrote || slices.ContainsFunc(s.failed, h.has)
	s.forgotten = s.forgotten || slices.ContainsFunc(s.failed, h.outran)
}

// unsure reports whether a swap of r may have written. Then r must not be told as refused.
func (r *request) unsure() bool { return len(r.swaps.failed) > 0 }

var errUnsure = errors.New("the lock is no longer held, possibly because an earlier attempt of this release succeeded")

// released returns the answer to the release r, which has ended with err.
func (r *request) released(err error) error {
	switch lost, ok := errors.AsType[*driver.LostError](err); {
	case ok && r.swaps.wrote:
		return nil
	case ok && r.swaps.forgotten && lost.Reason != driver.Forced:
		return errUnsure
	}
	return err
}

// revoked returns the answer to r, which has sent n and ended with err.
func (r *request) revoked(n driver.Notice, err error) error {
	switch lost, ok := errors.AsType[*driver.LostError](err); {
	case ok && r.swaps.wrote:
		return nil
	case ok && r.swaps.forgotten && n.Force && lost.Notice != nil && lost.Notice.By == n.By && lost.Notice.Why == n.Why:
		return nil
	}
	return err
}

// fail answers r with an error of the store, or of its context.
func (r *request) fail(err error) {
	if r.ctx.Err() != nil && errors.Is(err, context.Canceled) && !errors.Is(err, r.ctx.Err()) {
		err = fmt.Errorf("%w: %w", context.Cause(r.ctx), err) // why the shared context has ended
	}
	if r.unsure() {
		err = retry.Unknown(err)
	}
	r.done <- err
}
