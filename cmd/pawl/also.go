package main

import (
	"encoding/base64"
	"encoding/json"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/who"
)

// All locks of a command must fit into one environment variable, PAWL_LOCKS or PAWL_HANDLE. Linux starts
// no program if a variable has more than 128 KiB.
const (
	maxLocks    = 300
	maxVariable = 127 << 10
)

// refuseLongHandle returns an error if the handle of several keys in s might exceed maxVariable.
func refuseLongHandle(s *store, keys []string) error {
	return refuseLongVariable("the handle", keys, handleSizes(s))
}

// refuseLongEnvironment is like refuseLongHandle for PAWL_LOCKS, which pawl run sets instead of a handle.
func refuseLongEnvironment(s *store, keys []string) error {
	return refuseLongVariable("the variable PAWL_LOCKS", keys, entrySizes(s))
}

func refuseLongVariable(what string, keys []string, sizeOf func(key string) int) error {
	if len(keys) == 1 {
		return nil
	}
	size := 0
	for _, key := range keys {
		size += sizeOf(key)
	}
	if size > maxVariable {
		return usage("--also: %s of these %d locks may need %d KiB, and the limit is %d KiB: take fewer locks, or shorten their names or the store's URL",
			what, len(keys), size>>10+1, maxVariable>>10)
	}
	return nil
}

// handleSizes returns a function that gives an upper bound for the length of a key's handle in s, with
// its comma.
func handleSizes(s *store) func(key string) int {
	const otherFields, nodeName = 250, 64 // bytes of JSON
	self, refIsPath := who.Self("", ""), open.StoreOf(s.target).RefIsPath
	return func(key string) int {
		size := otherFields + namesSize(s, key, self)
		if refIsPath {
			size += len(s.name) + 3*len(key) + nodeName // the key may be percent-encoded
		}
		return len(",pawl1.") + base64.RawURLEncoding.EncodedLen(size)
	}
}

// entrySizes is like handleSizes for a key's entry in PAWL_LOCKS.
func entrySizes(s *store) func(key string) int {
	const otherFields = 160 // bytes of JSON
	self := who.Self("", "")
	return func(key string) int { return otherFields + namesSize(s, key, self) }
}

// namesSize returns how many bytes of JSON the names in a lock's description take. The claim's ID begins
// with the user and the host of self.
func namesSize(s *store, key string, self who.Label) int {
	names, _ := json.Marshal([]string{s.name, key, self.User, self.Host}) // strings: it can't fail
	return len(names)
}
