//go:build linux

// Package journal is the file in which the clients of test/partitions record what they see.
// Each line is an [Event] in JSON. All processes append to one file, and share one clock.
package journal

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"
)

// A client has one caller for each of these uses.
const (
	Contended = "contended" // all clients hold this key briefly
	Long      = "long"      // two clients on different hosts hold a key for several TTLs
	Fresh     = "fresh"     // each acquire has a new key, which no other caller uses
)

// The kinds of events.
const (
	Granted  = "granted"  // the caller has a new lease, which is valid at this time
	Holding  = "holding"  // the lease is still valid at this time
	Lost     = "lost"     // the lease ended before the caller had finished
	Rejected = "rejected" // the acquire failed because the key is held
	Failed   = "failed"   // the acquire or release failed for another reason
)

// An Event is something that one caller saw.
type Event struct {
	At     time.Duration `json:"at"`     // see [Now]
	Client string        `json:"client"` // KIND@HOST
	Key    string        `json:"key"`    // its first path element is the use
	Kind   string        `json:"kind"`
	Token  uint64        `json:"token,omitempty"`
	Error  string        `json:"error,omitempty"`
}

// Now reads the system's monotonic clock, which is also Node's process.hrtime.
func Now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

// A Reader reads a journal while it grows.
type Reader struct {
	file    *bufio.Reader
	partial []byte // the start of a line that is still being written
	events  []Event
}

// NewReader returns a reader of the journal in r.
func NewReader(r io.Reader) *Reader { return &Reader{file: bufio.NewReader(r)} }

// Events returns all events that have been written so far.
func (r *Reader) Events() ([]Event, error) {
	for {
		rest, err := r.file.ReadBytes('\n')
		r.partial = append(r.partial, rest...)
		if errors.Is(err, io.EOF) {
			return r.events, nil
		}
		if err != nil {
			return nil, err
		}
		var e Event
		if err := json.Unmarshal(r.partial, &e); err != nil {
			return nil, fmt.Errorf("the journal has the line %q: %w", r.partial, err)
		}
		r.events, r.partial = append(r.events, e), r.partial[:0]
	}
}
