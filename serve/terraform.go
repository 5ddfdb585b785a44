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
	"github.com/pawlock/pawl/internal/ctxvalue"
	"github.com/pawlock/pawl/internal/handle"
)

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
	name := c.Holder
	if handle.Marked(h.ID, handle.TerraformMark) {
		name = h.ID // its UUID is no secret
	}
	if id, ok := driver.ParseID(name); ok {
		x := id.Client
		i.ID = x[:8] + "-" + x[8:12] + "-" + x[12:16] + "-" + x[16:20] + "-" + x[20:]
	}
	if who, what, ok := strings.Cut(c.Label, " terraform "); ok {
		i.Who = who
		i.Operation, i.Version, _ = strings.Cut(what, " ")
	}
	return i
}

const (
	terraformPrefix = "terraform/" // of keys
	terraformPath   = "/" + terraformPrefix
)

// terraform answers the backend "http" of Terraform and OpenTofu, whose methods for locks
// can be configured. It keeps no state.
func (h *Handler) terraform(w http.ResponseWriter, r *http.Request, u user) {
	lock := r.Method == "LOCK" || r.Method == http.MethodPost || r.Method == http.MethodPut
	if !lock && r.Method != "UNLOCK" && r.Method != http.MethodDelete {
		w.Header().Set("Allow", "LOCK, UNLOCK, POST, PUT, DELETE")
		fail(w, http.StatusMethodNotAllowed, "pawl stores locks, not Terraform state. In the backend \"http\", set lock_address and unlock_address to this URL, and address to the location of your state")
		return
	}
	key := strings.Clone(strings.TrimPrefix(r.URL.Path, "/")) // the claim outlasts r, whose bytes a framework may use again
	if err := u.reach(key); err != nil {
		send(w, h.storeFailed("lock", key, err, ""))
		return
	}
	if !lock && r.ContentLength == 0 { // it needs no type: no form has this method
		r.Header.Set("Content-Type", "application/json")
	}
	var info lockInfo
	body, err := read(w, r)
	if err == nil && (lock || len(body) > 0) {
		err = json.Unmarshal(body, &info)
	}
	switch {
	case err != nil:
		send(w, failure(statusOf(err), err.Error()))
	case lock:
		send(w, h.lock(r.Context(), u, key, info))
	default:
		send(w, h.unlock(r.Context(), u, key, info))
	}
}

// terraformClaims returns the claim of a request of u, and the same without an owner.
//
// Terraform shows the ID of a lock to all who want it, for force-unlock. So the claim also
// depends on the user, and on the nanosecond in Created, which no answer shows. If there is
// neither, the ID must stay secret, and the claim has no owner.
func (h *Handler) terraformClaims(u user, key string, info lockInfo) (c, bare driver.Claim, err error) {
	bare, err = h.unrenewedClaim(acquireIn{Key: key, Label: info.label(), ID: info.ID})
	if err != nil || h.opts.Authorize == nil && info.Created.IsZero() {
		return bare, bare, err
	}
	return withTail(bare, terraformOwner(u, key)+digest(info.Created.UTC().Format(time.RFC3339Nano))), bare, nil
}

func terraformOwner(u user, key string) string { return handle.TerraformMark + digest(u.name, key) }

// lock acquires key for Terraform. If the answer is lost, Terraform sends the same request
// again, and gets the same grant because info is the same.
func (h *Handler) lock(ctx context.Context, u user, key string, info lockInfo) answer {
	if info.ID == "" {
		return failure(http.StatusBadRequest, "the lock has no ID")
	}
	c, bare, err := h.terraformClaims(u, key, info)
	if err == nil {
		err = h.attemptAgain(ctx, u, c, func(in driver.Claim) bool { return in.ID == bare.ID })
	}
	var held *driver.HeldError
	switch {
	case errors.As(err, &held):
		return answer{http.StatusLocked, infoOf(held.Holder)}
	case errors.Is(err, driver.ErrLost):
		return failure(http.StatusGone, fmt.Sprintf("lock %q: the lock with the ID %s is no longer held", key, info.ID))
	case err != nil:
		return h.storeFailed("lock", key, err, "Try again")
	}
	return answer{http.StatusOK, info}
}

// unlock releases the lock that was acquired with info. Any other request is a force-unlock.
// It may have no ID, and then it is for whatever lock there is.
func (h *Handler) unlock(ctx context.Context, u user, key string, info lockInfo) answer {
	holder, err := h.holder(ctxvalue.RequireCurrent(ctx), key)
	switch {
	case err != nil:
		return h.storeFailed("unlock", key, err, "Try again")
	case holder == nil:
		return answer{http.StatusOK, struct{}{}} // also for a repeated request
	}
	c, bare, err := h.terraformClaims(u, key, info)
	id, _ := driver.ParseID(holder.ID)
	switch named := digitsOf(info.ID); {
	case err == nil && (holder.ID == c.ID || holder.ID == bare.ID):
		return h.drop(u, *holder)
	case info.ID != "" && named != digitsOf(infoOf(*holder).ID) && named != id.Client:
		return answer{http.StatusConflict, infoOf(*holder)}
	case u.role != Operator && !handle.Marked(holder.ID, terraformOwner(u, key)):
		return failure(http.StatusForbidden, fmt.Sprintf("unlock %q: the lock belongs to another user; %s", key, u.lacks(Operator)))
	}
	return h.forceRelease(ctx, u, forceIn{key, nameOf(holder.Claim), "force-unlock"})
}
