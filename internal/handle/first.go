package handle

import (
	"encoding/json"
	"math"
	"time"
)

// A firstForm is a handle as the first release wrote it. It begins with the same version as
// a [Handle], and is told from one by its store.
type firstForm struct {
	Store    string      `json:"s"`
	Key      string      `json:"k"`
	ID       string      `json:"i"`
	Weight   int         `json:"w"`
	Capacity int         `json:"c"`
	TTL      int64       `json:"t"` // in milliseconds
	Token    uint64      `json:"f"`
	Ref      string      `json:"r"`
	Also     []firstForm `json:"a"` // the other locks of the same pawl acquire
}

// readFirstForm returns the handles in b, or nil if b has another form.
func readFirstForm(b []byte) []Handle {
	var first firstForm
	if json.Unmarshal(b, &first) != nil || first.Store == "" {
		return nil
	}
	var all []Handle
	for _, f := range append([]firstForm{first}, first.Also...) {
		if f.TTL <= 0 || f.TTL > math.MaxInt64/int64(time.Millisecond) {
			return nil
		}
		all = append(all, Handle{
			URL: f.Store, Key: f.Key, ID: f.ID, Weight: f.Weight, Capacity: f.Capacity,
			TTL: time.Duration(f.TTL) * time.Millisecond, Grant: f.Token, Token: f.Token, Ref: f.Ref,
		})
	}
	return all
}
