package view

import (
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/who"
)

// HolderJSON is a holder, or a waiter, as JSON.
type HolderJSON struct {
	Lock     string            `json:"lock"`
	ID       string            `json:"id"`
	ShortID  string            `json:"short_id"`
	Label    string            `json:"label"`
	User     string            `json:"user,omitempty"`
	Host     string            `json:"host,omitempty"`
	PID      int               `json:"pid,omitempty"`
	Command  string            `json:"command,omitempty"`
	Reason   string            `json:"reason,omitempty"`
	Meta     map[string]string `json:"meta,omitempty"`
	MinHold  int64             `json:"min_hold_ms,omitempty"`    // pawl run's --min-hold
	MaxRun   int64             `json:"max_runtime_ms,omitempty"` // pawl run's --max-runtime
	Held     bool              `json:"held"`
	Done     bool              `json:"done,omitempty"` // released, and kept until its lease ends
	Foreign  bool              `json:"foreign"`
	Mode     string            `json:"mode"`
	Weight   int               `json:"weight"`
	Capacity int               `json:"capacity"`
	Fence    uint64            `json:"fence"`             // 0 if unknown
	TTL      int64             `json:"ttl_ms"`            // 0 if unknown
	Age      *int64            `json:"age_ms"`            // null if unknown
	EndsIn   *int64            `json:"lease_ends_in_ms"`  // null if it never expires
	Waiting  *int              `json:"waiting,omitempty"` // the lock's number of waiters, if pawl ls has counted them
}

// HolderToJSON returns the JSON form of h.
func HolderToJSON(h pawl.Holder) HolderJSON {
	j := HolderJSON{
		Lock: h.Key, ID: h.ID, ShortID: ShortID(h), Label: Label(h), Held: h.Held, Done: h.Done, Foreign: h.Foreign, Mode: Mode(h),
		Weight: h.Weight, Capacity: h.Capacity, Fence: h.Grant.Token, TTL: h.TTL.Milliseconds(),
		Age: Milliseconds(h.Age), EndsIn: Milliseconds(h.Left),
	}
	if l, ok := who.Parse(j.Label); ok && !h.Foreign {
		j.User, j.Host, j.PID, j.Command, j.Reason = l.User, l.Host, l.PID, l.Command, l.Reason
		j.MinHold, j.MaxRun = l.MinHold.Milliseconds(), l.MaxRuntime.Milliseconds()
		for _, m := range l.Meta {
			if j.Meta == nil {
				j.Meta = map[string]string{}
			}
			j.Meta[m.Name] = m.Value
		}
	}
	return j
}

// Milliseconds returns d in milliseconds, or nil if d is negative, which means unknown.
func Milliseconds(d time.Duration) *int64 {
	if d < 0 {
		return nil
	}
	ms := d.Milliseconds()
	return &ms
}
