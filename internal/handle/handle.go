// Package handle is the text with which one process passes a lock on to another.
package handle

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A Handle has all that another process needs to go on with a lease.
type Handle struct {
	Backend  string        `json:"b"`           // name of the backend, as in driver.Traits; empty if the text had the first form
	URL      string        `json:"u,omitempty"` // of the store, without a password; only the program writes it
	Key      string        `json:"k"`
	ID       string        `json:"i"` // of the claim
	Weight   int           `json:"w"`
	Capacity int           `json:"c"`
	TTL      time.Duration `json:"t"` // without the Grace
	Grant    uint64        `json:"g"` // token of the claim in the store
	Token    uint64        `json:"f"` // of the lease: greater than Grant if the claim was handed over inside the process
	Ref      string        `json:"r,omitempty"`
	MinHold  time.Duration `json:"m,omitempty"` // how long the key stays taken after the grant, even if it is released
	Every    time.Duration `json:"e,omitempty"` // the period of a Once
	Age      time.Duration `json:"a"`           // since the grant
	Now      time.Time     `json:"n"`           // the store's clock at that age
}

// Whole passes on the answer to a request for a holder in another process. If the store has
// less than the request has named, the answer is [Outdated].
func Whole(g driver.Grant, err error) (driver.Grant, error) {
	if err == nil && g.Units != 0 {
		return driver.Grant{}, Outdated()
	}
	return g, err
}

// Outdated returns the loss that a handle gets if its claim was downgraded after it was made.
func Outdated() error {
	return fmt.Errorf("%w: the lock was downgraded after this handle was created, so other clients may share it", &driver.LostError{Reason: driver.Stolen})
}

// version begins the text of each handle.
const version = "pawl1."

// String returns h as text: letters, digits and a few signs that no shell changes.
func (h Handle) String() string {
	b, _ := json.Marshal(h) // strings, numbers and a time of a store: it can't fail
	return version + base64.RawURLEncoding.EncodeToString(b)
}

// Parse is the inverse of [Handle.String]. It ignores white space around text. If text is
// no handle, it returns a [*driver.FieldError].
func Parse(text string) (Handle, error) {
	all, err := ParseAll(text)
	if err != nil {
		return Handle{}, err
	}
	if len(all) > 1 {
		return Handle{}, &driver.FieldError{Field: "Handle", Why: "covers several locks: pass one at a time if they are separated by commas, or use pawl release"}
	}
	return all[0], nil
}

// ParseAll is like [Parse] for the handles of one lock or more, with commas between them.
func ParseAll(text string) ([]Handle, error) {
	var all []Handle
	for part := range strings.SplitSeq(text, ",") {
		some := decode(part)
		if some == nil || slices.ContainsFunc(some, Handle.damaged) {
			return nil, &driver.FieldError{Field: "Handle", Why: "is not valid: pass the text that pawl acquire printed, or that Lease.Detach returned in Go. Separate several handles with commas"}
		}
		all = append(all, some...)
	}
	return all, nil
}

// decode returns the handles in text, of either form, or nil.
func decode(text string) []Handle {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), version)
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil {
		return nil
	}
	var h struct {
		Handle
		Store any `json:"s"` // only the first form has it
	}
	if json.Unmarshal(b, &h) != nil {
		return readFirstForm(b)
	}
	if h.Store != nil {
		if all := readFirstForm(b); all != nil {
			return all
		}
	}
	return []Handle{h.Handle}
}

func (h Handle) damaged() bool {
	return h.Token-h.Grant >= driver.MaxBlock || h.Claim().Validate(driver.Traits{}) != nil
}

// Claim returns the claim that h is for, as it is renewed. No tokens are left of its
// block.
func (h Handle) Claim() driver.Claim {
	id, _ := driver.ParseID(h.ID)
	return driver.Claim{
		Key: h.Key, ID: h.ID, Label: id.Label, Weight: h.Weight, Capacity: h.Capacity, TTL: h.TTL, Persist: true,
		Grant: driver.Grant{Token: h.Grant, Block: int(h.Token-h.Grant) + 1, TTL: h.TTL, Holder: h.ID, Ref: h.Ref},
	}
}
