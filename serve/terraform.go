package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
)

// unrenewed is the TTL of locks whose holders don't renew them: those of Terraform and of
// FleetLock. They end by release or by force. After a week nobody comes back for them.
const unrenewed = 7 * 24 * time.Hour

// A lockInfo is how Terraform and OpenTofu describe a lock. Their names of the fields are
// their API.
type lockInfo struct {
	ID        string    // a UUID, drawn for each lock
	Operation string    // OperationTypeApply
	Info      string    // mostly empty
	Who       string    // user@host
	Version   string    // of Terraform
	Created   time.Time //
	Path      string    // mostly empty
}

// label returns the part of i that the store keeps for everybody to read.
func (i lockInfo) label() string {
	return brief(i.Who, 300) + " terraform " + brief(i.Operation, 100) + " " + brief(i.Version, 50)
}

// brief returns s without control characters, and at most n bytes of it.
func brief(s string, n int) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, s)
	return strings.ToValidUTF8(s[:min(n, len(s))], "")
}

// infoOf returns what the store knows of h. The lock may also be held by another program,
// for example by pawl run.
func infoOf(h driver.Holder) lockInfo {
	c := claimOf(h)
	i := lockInfo{ID: c.Holder, Who: c.Label, Created: time.Now().Add(-h.Age).UTC()}
	if id, ok := driver.ParseID(h.ID); ok {
		x := id.Client
		i.ID = x[:8] + "-" + x[8:12] + "-" + x[12:16] + "-" + x[16:20] + "-" + x[20:]
	}
	if who, what, ok := strings.Cut(c.Label, " terraform "); ok {
		i.Who = who
		i.Operation, i.Version, _ = strings.Cut(what, " ")
	}
	return i
}

// unrenewedClaim returns the claim of a holder that never renews. A store that keeps locks
// only for a short time is no place for it.
func (h *Handler) unrenewedClaim(in acquireIn) (driver.Claim, error) {
	if most := h.traits.MaxTTL; most > 0 && most < unrenewed {
		return driver.Claim{}, &driver.FieldError{Field: "the store " + h.traits.Name, Why: fmt.Sprintf("keeps no lock for longer than %v without a renewal, and this protocol has none. Start the server with another store", most)}
	}
	in.TTL = integer(unrenewed.Milliseconds())
	return h.claim(in)
}

const terraformPath = "/terraform/"

// terraform answers the backend "http" of Terraform and OpenTofu, whose methods for locks
// can be configured. It keeps no state.
func (h *Handler) terraform(w http.ResponseWriter, r *http.Request, u user) {
	lock := r.Method == "LOCK" || r.Method == http.MethodPost || r.Method == http.MethodPut
	if !lock && r.Method != "UNLOCK" && r.Method != http.MethodDelete {
		w.Header().Set("Allow", "LOCK, UNLOCK, POST, PUT, DELETE")
		fail(w, http.StatusMethodNotAllowed, "pawl keeps locks and no state. In the backend \"http\", set lock_address and unlock_address to this URL, and address to where your state is")
		return
	}
	key := strings.TrimPrefix(r.URL.Path, "/")
	var info lockInfo
	body, err := read(w, r)
	if err == nil && (lock || len(body) > 0) {
		err = json.Unmarshal(body, &info)
	}
	switch {
	case err != nil:
		send(w, failure(statusOf(err), err.Error()))
	case lock:
		send(w, h.lock(key, info))
	default:
		send(w, h.unlock(r.Context(), u, key, info))
	}
}

// lock acquires key for Terraform. If the answer is lost, Terraform sends the same request
// again, and gets the same grant because info has the same ID.
func (h *Handler) lock(key string, info lockInfo) answer {
	if info.ID == "" {
		return failure(http.StatusBadRequest, "the lock has no ID")
	}
	c, err := h.unrenewedClaim(acquireIn{Key: key, Label: info.label(), ID: info.ID})
	if err == nil {
		_, err = h.attempt(c)
	}
	var held *driver.HeldError
	switch {
	case errors.As(err, &held):
		return answer{http.StatusLocked, infoOf(held.Holder)}
	case errors.Is(err, driver.ErrLost):
		return failure(http.StatusGone, fmt.Sprintf("lock %q: the lock with the ID %s has ended", key, info.ID))
	case err != nil:
		return h.storeFailed("lock", key, err, "Try again")
	}
	return answer{http.StatusOK, info}
}

// unlock releases the lock with the ID of info. OpenTofu sends no ID for force-unlock, so
// then it is whatever lock there is.
func (h *Handler) unlock(ctx context.Context, u user, key string, info lockInfo) answer {
	holder, err := h.holder(ctx, key)
	switch {
	case err != nil:
		return h.storeFailed("unlock", key, err, "Try again")
	case holder == nil:
		return answer{http.StatusOK, struct{}{}} // also for a repeated request
	case info.ID == "":
		return h.forceRelease(ctx, u, forceIn{key, claimOf(*holder).Holder, "force-unlock"})
	case infoOf(*holder).ID != strings.ToLower(info.ID):
		return answer{http.StatusConflict, infoOf(*holder)}
	}
	return h.drop(*holder)
}

// holder returns the claim that holds key exclusively, nil if there is none.
func (h *Handler) holder(ctx context.Context, key string) (*driver.Holder, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	s, err := h.client.Inspect(ctx, key)
	if err != nil || len(s.Holders) == 0 || !s.Holders[0].Held {
		return nil, err
	}
	return &s.Holders[0], nil
}

// drop releases the claim of holder. It ends that claim or none: if the holder has changed
// meanwhile, its ID has too.
func (h *Handler) drop(holder driver.Holder) answer {
	c := holder.Claim
	c.Grant = driver.Grant{} // as after a lost answer, because Inspect doesn't tell all of it
	if err := h.end(c); err != nil && !errors.Is(err, driver.ErrLost) {
		return h.storeFailed("release", c.Key, err, "Try again")
	}
	return answer{http.StatusOK, struct{}{}}
}
