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
	"github.com/pawlock/pawl/internal/handle"
)

// A lockInfo is the JSON with which Terraform and OpenTofu describe a lock. The field names are
// part of their protocol.
type lockInfo struct {
	ID        string    // a UUID, generated for each lock
	Operation string    // such as "OperationTypeApply"
	Info      string    // usually empty
	Who       string    // user@host
	Version   string    // the Terraform version
	Created   time.Time // when the lock was created
	Path      string    // usually empty
}

// label returns the claim label for i, which is visible to everyone who can see the lock.
func (i lockInfo) label() string {
	return truncatedText(i.Who, 300) + " terraform " + truncatedText(i.Operation, 100) + " " + truncatedText(i.Version, 50)
}

// truncatedText returns s without control characters, and at most n bytes of it.
func truncatedText(s string, n int) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, s)
	return strings.ToValidUTF8(s[:min(n, len(s))], "")
}

// infoOf describes the holder h in Terraform's format. The holder need not be Terraform: it may be
// pawl run, for example.
func infoOf(h driver.Holder) lockInfo {
	c := claimOf(h)
	i := lockInfo{ID: c.Holder, Who: c.Label, Created: time.Now().Add(-h.Age).UTC()}
	name := c.Holder
	if handle.Marked(h.ID, handle.TerraformMark) {
		// Show the UUID that Terraform chose. That is safe for this kind of claim ID, which can't
		// be derived from the UUID alone: see terraformClaims.
		name = h.ID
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
	terraformPrefix = "terraform/" // the prefix of Terraform's lock keys
	terraformPath   = "/" + terraformPrefix
)

// terraform serves the lock and unlock requests of the "http" backend of Terraform and OpenTofu. It
// accepts several HTTP methods, because that backend lets users configure them. It does not store
// Terraform state.
func (h *Handler) terraform(w http.ResponseWriter, r *http.Request, u user) {
	lock := r.Method == "LOCK" || r.Method == http.MethodPost || r.Method == http.MethodPut
	if !lock && r.Method != "UNLOCK" && r.Method != http.MethodDelete {
		w.Header().Set("Allow", "LOCK, UNLOCK, POST, PUT, DELETE")
		fail(w, http.StatusMethodNotAllowed, "pawl stores locks, not Terraform state. In the backend \"http\", set lock_address and unlock_address to this URL, and address to the location of your state")
		return
	}
	key := strings.Clone(strings.TrimPrefix(r.URL.Path, "/")) // copied, because the claim keeps the key after the request, whose memory a web framework may reuse
	if err := u.reach(key); err != nil {
		send(w, h.storeFailed("lock", key, err, ""))
		return
	}
	// read requires a JSON Content-Type, as a defence against CSRF. An unlock without a body is
	// exempt, because an HTML form can't send UNLOCK or DELETE.
	if !lock && r.ContentLength == 0 {
		r.Header.Set("Content-Type", "application/json")
	}
	var info lockInfo
	body, err := read(w, r)
	if err == nil && (lock || len(body) > 0) {
		err = json.Unmarshal(body, &info)
	}
	switch {
	case err != nil:
		send(w, unreadable(err))
	case lock:
		send(w, h.lock(r.Context(), u, key, info))
	default:
		send(w, h.unlock(r.Context(), u, key, info))
	}
}

// terraformClaims returns the claim for a request by u, in two forms. The first result, c, has an
// ID that is tied to the user. The second, bare, has one that is not.
//
// Terraform shows a lock's UUID to everyone who requests the lock, for force-unlock, so the UUID
// can't prove ownership. The claim ID therefore also depends on the user, and on the nanosecond
// timestamp in Created, which is never shown to others. If there is neither a user nor a timestamp,
// the two results are equal, and the UUID must stay secret.
func (h *Handler) terraformClaims(u user, key string, info lockInfo) (c, bare driver.Claim, err error) {
	bare, err = h.unrenewedClaim(acquireIn{Key: key, Label: info.label(), ID: info.ID})
	onlyUUID := h.opts.Authorize == nil && info.Created.IsZero()
	if err != nil || onlyUUID {
		return bare, bare, err
	}
	return withTail(bare, terraformOwner(u, key)+digest(info.Created.UTC().Format(time.RFC3339Nano))), bare, nil
}

func terraformOwner(u user, key string) string { return handle.TerraformMark + digest(u.name, key) }

// lock acquires key for Terraform. If the response is lost, Terraform retries the same request. The
// retry gets the same grant, because the claim's ID is derived from the request's body, the argument
// info.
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

// unlock releases the lock that was acquired with info. If info does not match the holder exactly,
// the request is treated as a force-unlock. A force-unlock without an ID applies to whoever holds
// the lock.
func (h *Handler) unlock(ctx context.Context, u user, key string, info lockInfo) answer {
	holder, err := h.sender.Holder(ctx, key, driver.Query{Limit: 1})
	switch {
	case err != nil:
		return h.storeFailed("unlock", key, err, "Try again")
	case holder == nil:
		return answer{http.StatusOK, struct{}{}} // not an error, because this may be a retry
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
	return h.forceRelease(ctx, u, forceIn{Key: key, Holder: nameOf(holder.Claim), Why: "force-unlock"})
}
