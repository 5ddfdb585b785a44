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
	maxLocks  = 300
	maxHandle = 127 << 10
)

// refuseLongHandle returns an error if the handle of several keys in s might exceed maxHandle.
func refuseLongHandle(s *store, keys []string) error {
	if len(keys) == 1 {
		return nil
	}
	size, self := 0, who.Self("", "")
	for _, key := range keys {
		size += handleSize(s, key, self)
	}
	if size > maxHandle {
		return usage("--also: the handle of these %d locks may need %d KiB, and the limit is %d KiB: take fewer locks, or shorten their names or the store's URL",
			len(keys), size>>10+1, maxHandle>>10)
	}
	return nil
}

// handleSize returns an upper bound for the length of key's handle in s, with its comma. The claim's
// ID begins with the user and the host of self.
func handleSize(s *store, key string, self who.Label) int {
	const otherFields, nodeName = 250, 64                                 // bytes of JSON
	names, _ := json.Marshal([]string{s.name, key, self.User, self.Host}) // strings: it can't fail
	size := otherFields + len(names)
	if open.StoreOf(s.target).RefIsPath {
		size += len(s.name) + 3*len(key) + nodeName // the key may be percent-encoded
	}
	return len(",pawl1.") + base64.RawURLEncoding.EncodedLen(size)
}
