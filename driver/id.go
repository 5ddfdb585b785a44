package driver

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"sync/atomic"
)

// An Identity generates the IDs of one client's claims. An ID looks like this:
//
//	label/0123456789abcdef0123456789abcdef.057314159265358979323
//
// It consists of the client's label, 128 random bits that are unique to the client, the mark 05, a
// sequence number that the client never reuses (here 7), and 18 random digits. Those digits are new
// for each ID, so that copies of one memory snapshot generate different IDs. The label is only for
// display: two clients with the same label still have different IDs.
type Identity struct {
	label string
	nonce string
	next  atomic.Uint64
}

// NewIdentity returns a new, unique Identity with the given label.
func NewIdentity(label string) *Identity {
	var b [16]byte
	rand.Read(b[:]) // never returns an error: crypto/rand crashes the program instead
	return &Identity{label: label, nonce: hex.EncodeToString(b[:])}
}

// Next returns an ID that was never used before.
func (i *Identity) Next() string {
	var b [8]byte
	rand.Read(b[:])
	return fmt.Sprintf("%s/%s.05%d%018d", i.label, i.nonce, i.next.Add(1), binary.BigEndian.Uint64(b[:])%1e18)
}

// An ID is a parsed claim ID.
type ID struct {
	Label  string // as given to NewIdentity
	Client string // 32 hex digits
	Tail   string // the digits after the dot, plus any suffix that a backend has appended (such as a quorum's "~n")
}

// ParseID parses s, and reports whether it is a pawl claim ID. Everything up to the last slash is
// the label, so a label may contain any character.
func ParseID(s string) (ID, bool) {
	slash := strings.LastIndexByte(s, '/')
	if slash < 0 {
		return ID{}, false
	}
	client, tail, ok := strings.Cut(s[slash+1:], ".")
	if !ok || len(client) != 32 || strings.Trim(client, "0123456789abcdef") != "" {
		return ID{}, false
	}
	if tail == "" || strings.Trim(tail, "0123456789~") != "" {
		return ID{}, false
	}
	return ID{Label: s[:slash], Client: client, Tail: tail}, true
}
