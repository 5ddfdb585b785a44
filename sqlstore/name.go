package sqlstore

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// longest is the maximum number of bytes that a row's name takes from its key. Keys can be 64 KiB
// long, which is too much for a database index.
const longest = 180

// rowName returns the name of key's row. A long key is truncated, and its hash is appended.
func rowName(key string) string {
	name := escaper.Replace(key)
	if len(name) <= longest {
		return name
	}
	sum := sha256.Sum256([]byte(key))
	return shorten(name) + "%#" + hex.EncodeToString(sum[:])
}

// shorten truncates name to at most longest bytes, without splitting a UTF-8 character.
func shorten(name string) string {
	if len(name) <= longest {
		return name
	}
	return strings.ToValidUTF8(name[:longest], "")
}

// escaper escapes NUL bytes, which PostgreSQL does not allow in text.
var escaper = strings.NewReplacer("%", "%25", "\x00", "%00")
