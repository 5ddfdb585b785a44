package serve

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/term"
	"github.com/pawlock/pawl/internal/workers"
)

type acquireIn struct {
	Key   string `json:"key"`
	TTL   int64  `json:"ttl_ms"`
	Wait  int64  `json:"wait_ms"`
	Label string `json:"label"`
	ID    string `json:"id"`
}

type acquired struct {
	Key    string `json:"key"`
	Token  uint64 `json:"token"`
	Left   int64  `json:"left_ms"`
	Waited int64  `json:"waited_ms"`
	Handle string `json:"handle"`
}

type busy struct {
	Error   string  `json:"error"`
	Holders []claim `json:"holders"`
	Place   int     `json:"place"`
	Handle  string  `json:"handle,omitempty"`
}

const (
	maxWait        = time.Minute
	attemptTimeout = 5 * time.Second  // for one request to the store, if a third of the TTL is longer
	maxSilence     = 10 * time.Second // between two attempts of one who waits
	drift          = 0.01             // share of the TTL that is given away to clocks of unequal rate, as in pawl.Options
)

// acquire gets a lock for the caller, who is its holder. This server only passes the claim
// on, and forgets it.
//
// If the caller has sent an id, the server never withdraws the claim, not even when the
// caller has gone. The caller may have lost the answer, repeated its request at another
// server, and hold the lock by now. Nothing here can tell. A claim that nobody wants ends
// with its TTL.
//
// Without an id, only this call knows the ID of the claim. Nobody else can use it before the
// answer is sent, so the server withdraws what it can't hand over.
func (h *Handler) acquire(ctx context.Context, u user, in acquireIn) answer {
	received := time.Now()
	c, err := h.claim(in)
	if err == nil && in.ID != "" && h.opts.Authorize != nil {
		in.ID = ownID(u, c.ID)
		c, err = h.claim(in)
	}
	if err == nil && (in.Wait < 0 || in.Wait > maxWait.Milliseconds()) {
		err = &driver.FieldError{Field: "wait_ms", Why: "must be 0 to 60000. To wait longer, repeat the request with an id of yours: so you keep your place"}
	}
	if err != nil {
		return h.storeFailed("acquire", in.Key, err, "")
	}
	if in.Wait > 0 {
		defer h.waiters.Add(-1)
		if h.waiters.Add(1) > maxWaiters {
			return tooMany(maxWaiters, "requests that wait")
		}
	}
	end := received.Add(time.Duration(in.Wait) * time.Millisecond)
	for ctx.Err() == nil {
		sent := time.Now()
		last := !sent.Before(end)
		// With an id the caller can come back, so it keeps its place in the queue. Otherwise
		// the last attempt leaves the queue, if it gets nothing.
		c.Queue = in.Wait > 0 && (!last || in.ID != "")
		grant, err := h.attempt(c)
		var held *driver.HeldError
		switch {
		case ctx.Err() != nil: // an answer would reach nobody
		case err == nil:
			c.Grant = grant
			h.opts.Log.Debug("lock granted", "key", c.Key, "token", grant.Token, "user", u.name)
			waited := sent.Sub(received) // less than since the caller sent its request
			return answer{http.StatusOK, acquired{c.Key, grant.Token, lasts(grant.TTL, waited), waited.Milliseconds(), h.handleOf(c)}}
		case errors.As(err, &held):
			if last {
				return h.busy(c, held)
			}
			h.wait(ctx, c, held, min(time.Until(end), c.TTL/3, maxSilence))
		case errors.Is(err, driver.ErrLost) && in.ID != "":
			return answer{http.StatusGone, goneOf("acquire", c, err, "This id was granted before, and its lock has ended. Draw a new id for each lock")}
		case last || driver.Final(err):
			if in.ID == "" {
				h.withdraw(c)
			}
			return h.storeFailed("acquire", c.Key, err, "Send the request again, with the same id if it has one: you may have got the lock")
		default:
			pause(ctx, min(time.Until(end), 250*time.Millisecond))
		}
	}
	if in.ID == "" {
		h.withdraw(c)
	}
	return failure(http.StatusServiceUnavailable, fmt.Sprintf("acquire %q: this server is stopping. Send the request again", c.Key))
}

// attempt asks the store for c once. It waits for the answer even if the caller has gone.
// After the timeout the store grants nothing any more.
func (h *Handler) attempt(c driver.Claim) (driver.Grant, error) {
	return request(context.Background(), h, min(c.TTL/3, attemptTimeout), func(ctx context.Context) (driver.Grant, error) {
		return h.backend.Acquire(ctx, c)
	})
}

// withdraw releases a claim that nobody can use. An attempt without an answer may reach the
// store until its timeout, so withdraw releases once more after that. If it fails, the claim
// ends with its TTL.
func (h *Handler) withdraw(c driver.Claim) {
	_ = h.end(c)
	go func() {
		pause(h.closed, attemptTimeout)
		_ = h.end(c)
	}()
}

// end releases c in the store.
func (h *Handler) end(c driver.Claim) error {
	_, err := request(context.Background(), h, attemptTimeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, h.backend.Release(ctx, c)
	})
	return err
}

// minTTL is the shortest TTL over HTTP. Nothing would be left of a shorter one when the answer
// comes.
const minTTL = 100 * time.Millisecond

// claim returns the claim that in asks for.
func (h *Handler) claim(in acquireIn) (driver.Claim, error) {
	if in.TTL == 0 {
		in.TTL = pawl.DefaultTTL.Milliseconds()
	}
	ttl := time.Duration(min(in.TTL, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
	limits := h.traits
	limits.MinTTL = max(limits.MinTTL, minTTL)
	if err := driver.ValidateTTL("ttl_ms", ttl, limits); err != nil {
		return driver.Claim{}, err
	}
	id, err := claimID(in)
	if err != nil {
		return driver.Claim{}, err
	}
	c := driver.Claim{Key: in.Key, ID: id, Label: in.Label, Weight: 1, Capacity: 1, TTL: ttl, Block: 1}
	return c, c.Validate(h.traits)
}

// claimID makes the ID of a claim from that of the caller, the same on each server. The number
// at the end stands for the key and the TTL.
//
// Without the key in it, a caller that locks two keys with one id would have one claim. Some
// stores would then answer a request for the second key with the hold of the first. Without
// the TTL, a late copy of a request with a shorter one would shorten the lock of its caller.
func claimID(in acquireIn) (string, error) {
	random := strings.ToLower(strings.ReplaceAll(in.ID, "-", ""))
	if in.ID == "" {
		var b [16]byte
		rand.Read(b[:]) // never fails
		random = hex.EncodeToString(b[:])
	}
	sum := sha256.Sum256([]byte(strconv.FormatInt(in.TTL, 10) + " " + in.Key))
	id := in.Label + "/" + random + "." + strconv.FormatUint(binary.BigEndian.Uint64(sum[:]), 10)
	if parsed, ok := driver.ParseID(id); !ok || parsed.Label != in.Label {
		return "", &driver.FieldError{Field: "id", Why: fmt.Sprintf("is %.40q: draw a new UUID for each lock that you acquire, and send the same one only to repeat the request. Two workers with one id would both get the lock", in.ID)}
	}
	return id, nil
}

// ownID returns the id under which the store knows a claim of u. Listings show only this
// digest. Whoever sends it, or sends the id of another user, makes a claim of their own.
func ownID(u user, id string) string {
	sum := sha256.Sum256([]byte(strconv.Quote(u.name) + id))
	return hex.EncodeToString(sum[:16])
}

// lasts returns what a holder has of a TTL by its own clock, if it has waited before. Its
// clock may be slower than ours and the store's, during the wait too.
func lasts(ttl, waited time.Duration) int64 {
	return max(0, ttl-term.Drift(drift, ttl+waited)).Milliseconds()
}

func (h *Handler) handleOf(c driver.Claim) string {
	return handle.Handle{
		Backend: h.traits.Name, Key: c.Key, ID: c.ID, Weight: c.Weight, Capacity: c.Capacity, TTL: c.TTL,
		Grant: c.Grant.Token, Token: c.Grant.Token, Ref: c.Grant.Ref, Now: c.Grant.Now,
	}.String()
}

// busy answers that the key is held. If c waits in the queue, it keeps its place for its
// TTL, and longer if the caller repeats the request. With the handle the caller gives it up.
func (h *Handler) busy(c driver.Claim, held *driver.HeldError) answer {
	held.Holder.Key = c.Key
	b := busy{Error: fmt.Sprintf("acquire %q: %v", c.Key, held), Holders: []claim{claimOf(held.Holder)}, Place: held.Place}
	if held.Place > 0 {
		b.Handle = h.handleOf(c)
	}
	return answer{http.StatusLocked, b}
}

// wait returns when another attempt may succeed, after limit at the latest, or when the
// caller has gone.
func (h *Handler) wait(ctx context.Context, c driver.Claim, held *driver.HeldError, limit time.Duration) {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	_, err := request(bounded, h, limit, func(context.Context) (struct{}, error) {
		return struct{}{}, h.backend.Wait(bounded, c, held)
	})
	if err != nil || time.Since(began) < time.Millisecond {
		pause(bounded, 50*time.Millisecond) // so that a store in trouble doesn't get requests without end
	}
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// request waits for the answer of f until timeout or the end of ctx. The request itself goes
// on if ctx is cancelled: its outcome must not depend on the moment at which a caller left.
func request[T any](ctx context.Context, h *Handler, timeout time.Duration, f func(context.Context) (T, error)) (T, error) {
	r, later := workers.Ask(ctx, &h.workers, timeout, f)
	if later != nil {
		return r.Value, context.DeadlineExceeded
	}
	return r.Value, r.Err
}

type handleIn struct {
	Handle string `json:"handle"`
}

type renewed struct {
	Left   int64   `json:"left_ms"`
	Notice *notice `json:"notice"`
}

type gone struct {
	Error  string  `json:"error"`
	Reason string  `json:"reason"`
	Notice *notice `json:"notice"`
}

// open returns the claim of a handle.
func (h *Handler) open(in handleIn) (driver.Claim, error) {
	parsed, err := handle.Parse(in.Handle)
	switch {
	case err != nil:
		return driver.Claim{}, &driver.FieldError{Field: "handle", Why: "is not one: send the text that you got with the lock"}
	case parsed.Backend != h.traits.Name:
		return driver.Claim{}, &driver.FieldError{Field: "handle", Why: fmt.Sprintf("is of a lock in another kind of store: %.40q, and not %s", parsed.Backend, h.traits.Name)}
	case parsed.MinHold > 0 || parsed.Every > 0:
		return driver.Claim{}, &driver.FieldError{Field: "handle", Why: "is of a lock that must be kept for a time: use the program pawl, or the library"}
	}
	return parsed.Claim(), nil
}

// renew restarts the TTL of a lock. A late copy of the request does no harm: it renews only
// the same grant, and never acquires again.
func (h *Handler) renew(ctx context.Context, _ user, in handleIn) answer {
	c, err := h.open(in)
	if err != nil {
		return h.storeFailed("renew", "", err, "")
	}
	grant, err := request(ctx, h, min(c.TTL/3, attemptTimeout), func(ctx context.Context) (driver.Grant, error) {
		return h.backend.Renew(ctx, c)
	})
	switch {
	case errors.Is(err, driver.ErrLost):
		return h.lost("renew", c, err, "Stop your work: somebody else may have the lock")
	case err != nil:
		return h.storeFailed("renew", c.Key, err, "The lock lasts as long as before: try again until then")
	}
	return answer{http.StatusOK, renewed{lasts(grant.TTL, 0), noticeOf(grant.Notice)}}
}

// release withdraws a claim, also one that still waits.
func (h *Handler) release(ctx context.Context, u user, in handleIn) answer {
	c, err := h.open(in)
	if err != nil {
		return h.storeFailed("release", "", err, "")
	}
	switch err := h.end(c); {
	case errors.Is(err, driver.ErrLost):
		return h.lost("release", c, err, "If this was your second try, the first has released the lock. If not, somebody else may have worked at the same time")
	case err != nil:
		return h.storeFailed("release", c.Key, err, "Release it again, or it ends with its TTL")
	}
	h.opts.Log.Debug("lock released", "key", c.Key, "user", u.name)
	return answer{http.StatusOK, struct{}{}}
}

// lost answers that the caller has lost its lock, and remembers it for the page.
func (h *Handler) lost(op string, c driver.Claim, err error, advice string) answer {
	g := goneOf(op, c, err, advice)
	e := event{Key: c.Key, Holder: c.ID, Reason: g.Reason}
	if g.Notice != nil {
		e.By, e.Why = g.Notice.By, g.Notice.Why
	}
	h.seen.add(e)
	return answer{http.StatusGone, g}
}

func goneOf(op string, c driver.Claim, err error, advice string) gone {
	g := gone{Error: fmt.Sprintf("%s %q: %v. %s", op, c.Key, err, advice), Reason: driver.Expired}
	var lost *driver.LostError
	if errors.As(err, &lost) {
		g.Reason, g.Notice = lost.Reason, noticeOf(lost.Notice)
	}
	return g
}
